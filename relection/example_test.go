package relection_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/relection"
)

// Only one of the processes that run this code schedules at a time.
func ExampleElection() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithLabel("pod-1"), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background()) // cancel it when the process stops
	defer cancel()

	scheduler := client.Election("relection-example")
	err := scheduler.Run(ctx, func(ctx context.Context, t relection.Term) error {
		if err := t.Proclaim(ctx, "10.0.0.7:8080"); err != nil {
			return err
		}
		l, err := scheduler.Leader(ctx)
		fmt.Println(l.Label, "leads, at", l.Value, err)
		cancel()     // ends the example; a real leader would do its work
		<-ctx.Done() // until its term ends
		return nil
	})
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// pod-1 leads, at 10.0.0.7:8080 <nil>
	// true
}

func ExampleTerm() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	enough := errors.New("enough")
	err := client.Election("relection-example-term").Run(context.Background(), func(ctx context.Context, t relection.Term) error {
		fmt.Println("the term has a token:", t.Token() > 0) // pass it to the resource with each write
		return enough
	})
	fmt.Println(err)
	// Output:
	// the term has a token: true
	// enough
}

func ExampleLeader() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()
	for leader, err := range client.Election("relection-example-leader").Watch(ctx) { // until ctx is canceled
		fmt.Println("somebody leads:", leader.Exists(), err)
		break
	}
	// Output:
	// somebody leads: false <nil>
}
