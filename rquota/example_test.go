package rquota_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

// Stay within the limits of an outside API, across all processes.
func ExampleQuota() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	api := client.Quota("llm", // for 60 requests and 60,000 tokens a minute; each rate leaves room for its burst
		rquota.Rate("requests", 59, time.Minute).Burst(1),
		rquota.Rate("tokens", 40_000, time.Minute).Burst(20_000))
	_, err := api.Acquire(ctx, rquota.Cost("tokens", 1500))
	fmt.Println(err)

	_ = api.Pause(ctx, time.Minute) // the API has replied with 429
	_, err = api.Acquire(ctx)       // fails at once, because the pause outlasts the deadline
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	// Output:
	// <nil>
	// true
}

// Amount an estimate, and correct it when the cost is known.
func ExampleGrant() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	api := client.Quota("translation", rquota.Rate("words", 1000, 365*24*time.Hour))
	grant, _ := api.Acquire(ctx, rquota.Cost("words", 900))
	_ = grant.Settle(ctx, rquota.Cost("words", 250))
	d, _ := api.Allow(ctx, rquota.Cost("words", 0))
	fmt.Println(d.Limits[0].Remaining)
	// Output: 750
}

// Limits are arguments, so a new plan applies to the next call.
func ExampleLimit() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	free, paid := rquota.Rate("exports", 1, time.Hour), rquota.Rate("exports", 1, time.Hour).Burst(5)
	for _, plan := range []rquota.Limit{free, free, paid} {
		d, _ := client.Quota("tenant:7", plan).Allow(ctx)
		fmt.Println(d.Allowed, d.Limits[0].Remaining)
	}
	// Output:
	// true 0
	// false 0
	// true 3
}

func ExampleDecision() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	logins := client.Quota("login:ada", rquota.Rate("attempts", 1, time.Hour))
	for range 2 {
		d, _ := logins.Allow(context.Background())
		fmt.Println(d.Allowed, d.RetryAfter.Round(time.Hour))
	}
	// Output:
	// true 0s
	// false 1h0m0s
}

func ExampleState() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	d, _ := client.Quota("key:42", rquota.Rate("second", 10, time.Second).Burst(50), rquota.Window("day", 100_000, 24*time.Hour)).
		Allow(context.Background())
	for _, limit := range d.Limits {
		fmt.Println(limit.Name, limit.Remaining)
	}
	// Output:
	// second 49
	// day 99999
}

// One upload costs its size under one limit, and 1 under the other.
func ExampleAmount() {
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	uploads := client.Quota("uploads:7", rquota.Window("files", 100, time.Hour), rquota.Window("bytes", 1_000_000, time.Hour))
	d, _ := uploads.Allow(context.Background(), rquota.Cost("bytes", 400_000))
	fmt.Println(d.Limits[0].Remaining, d.Limits[1].Remaining)
	// Output: 99 600000
}
