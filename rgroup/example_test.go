package rgroup_test

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rgroup"
)

// Every process runs this. Each feed is followed by one of them.
func ExampleGroup() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	_ = client.Group("example:feeds").Serve(ctx, []string{"news"}, func(ctx context.Context, s rgroup.Shard) error {
		fmt.Println("following", s.Name)
		stop()       // as on SIGTERM
		<-ctx.Done() // also when the feed moves to another process
		return nil
	})
	// Output: following news
}

func ExampleShard() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	err := client.Group("example:tenants").Run(context.Background(), []string{"acme"}, func(_ context.Context, s rgroup.Shard) error {
		return fmt.Errorf("has a token for its writes: %v", s.Token() > 0)
	})
	fmt.Println(err)
	// Output: holdfast: shard "acme" of group "example:tenants": has a token for its writes: true
}

func ExampleMember() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithLabel("pod-1"), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	group := client.Group("example:partitions")
	_ = group.Serve(ctx, []string{"0"}, func(ctx context.Context, _ rgroup.Shard) error {
		defer stop()
		members, err := group.Members(ctx)
		for _, m := range members {
			fmt.Println(m.Label, m.Shards)
		}
		return err
	})
	// Output: pod-1 [0]
}
