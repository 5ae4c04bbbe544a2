package examples

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

// maxWait limits each wait of a request. A server may not notice that a client has hung up.
const maxWait = 10 * time.Second

// handle applies the limits of an API key, those of its tenant's plan, a fenced lock per order, and the limits of an
// outside API. None of them needs set-up or clean-up, and a changed limit applies to the next call.
func handle(ctx context.Context, client *holdfast.Client, r *request) error {
	key := client.Quota("key:"+r.key, rquota.Rate("second", 10, time.Second).Burst(50), rquota.Window("day", 100_000, 24*time.Hour))
	llm := client.Quota("llm", rquota.Rate("requests", 60, time.Minute), rquota.Rate("tokens", 40_000, time.Minute))
	if d, err := key.Allow(ctx); err != nil || !d.Allowed {
		return cmp.Or(err, errTooManyRequests)
	}
	return client.ExpirableSemaphore("jobs:"+r.tenant).WithLimit(r.jobsOfPlan).Do(ctx, func(ctx context.Context) error {
		waiting, cancel := context.WithTimeout(ctx, maxWait)
		defer cancel()
		grant, err := llm.Acquire(waiting, rquota.Cost("tokens", r.estimate))
		if err != nil {
			return err
		}
		err = client.FencedLock("order:"+r.order).Do(ctx, r.callModel, holdfast.Wait(maxWait))
		// Pause first, or the refund admits a waiter after a 429.
		return errors.Join(err, llm.Pause(context.WithoutCancel(ctx), r.retryAfter), grant.Settle(ctx, rquota.Cost("tokens", r.used)))
	}, holdfast.Wait(maxWait))
}

// A service with a name for each API key, tenant and order.
func Example_customers() {
	server, err := holdfasttest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer server.Close()
	client, err := holdfast.Open(server.URL(), holdfast.WithTokenTTL(time.Hour)) // so the key of each order's token expires
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	for _, jobs := range []int64{3, 10} { // the tenant changes its plan
		fmt.Println(handle(context.Background(), client, &request{key: "k1", tenant: "acme", order: "42", jobsOfPlan: jobs, estimate: 1000}))
	}
	// Output:
	// calls the model for order 42; fenced: true
	// <nil>
	// calls the model for order 42; fenced: true
	// <nil>
}

var errTooManyRequests = errors.New("too many requests")

type request struct {
	key, tenant, order   string
	jobsOfPlan, estimate int64

	// callModel sets these.
	used       int64
	retryAfter time.Duration // after a 429; otherwise 0, which pauses nothing
}

func (r *request) callModel(ctx context.Context) error {
	hold, _ := rlock.FromContext(ctx)
	fmt.Printf("calls the model for order %s; fenced: %t\n", r.order, hold.Token() > 0)
	r.used, r.retryAfter = 700, 0
	return nil
}
