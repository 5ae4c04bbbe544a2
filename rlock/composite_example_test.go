package rlock_test

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

func ExampleMultiLock() {
	client, err := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Shutdown(context.Background())

	both := client.MultiLock(client.Lock("account:17"), client.Lock("account:42"))
	fmt.Println(both.Do(context.Background(), func(ctx context.Context) error {
		_, from := holdfast.HoldOf(ctx, "account:17")
		_, to := holdfast.HoldOf(ctx, "account:42")
		fmt.Println("held:", from, to)
		return nil
	}))
	// Output:
	// held: true true
	// <nil>
}

// startServer starts an independent Redis server.
func startServer() (url string, stop func()) {
	server, stop, err := redistest.StartMain()
	if err != nil {
		panic(err)
	}
	return server.URL(), stop
}

// The long command timeout only keeps this example from failing on a slow machine.
func ExampleQuorumLock() {
	var members []rlock.Locker
	for range 3 {
		url, stop := startServer()
		defer stop()
		client, err := holdfast.Open(url, holdfast.WithCommandTimeout(time.Minute))
		if err != nil {
			fmt.Println(err)
			return
		}
		defer client.Shutdown(context.Background())
		members = append(members, client.Lock("order:42"))
	}
	fmt.Println(rlock.Quorum(members...).Do(context.Background(), func(ctx context.Context) error {
		fmt.Println("holding a majority")
		return ctx.Err() // ctx is canceled if the majority is lost
	}))
	// Output:
	// holding a majority
	// <nil>
}
