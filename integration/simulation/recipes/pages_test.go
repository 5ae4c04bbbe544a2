package recipes

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/schedule"
)

// The body of each function in this file is a code block of the guide, up to the comment "end of the block" if there is one. Its
// parameters are what the block leaves to the reader.

func deposit(ctx context.Context, client *holdfast.Client, bank *bank, id string, amount int64) error {
	return client.Lock("account:"+id).Do(ctx, func(ctx context.Context) error {
		balance, err := bank.Balance(ctx, id) // ctx is canceled if the lock is lost
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		return bank.SetBalance(ctx, id, balance+amount)
	})
}

func runQueuedJob(ctx context.Context, client *holdfast.Client, tenant string, order Order, ship, requeue orderStep) error {
	jobs := client.ExpirableSemaphore("jobs:" + tenant).WithLimit(1)
	err := jobs.Do(ctx, func(ctx context.Context) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
		defer cancel()
		return ship(ctx, order)
	}, holdfast.Wait(0), holdfast.AtMost(10*time.Minute))
	if busy, ok := errors.AsType[*holdfast.NotAcquiredError](err); ok && busy.Name == jobs.Name() { // the semaphore was busy, not a lock that ship takes
		return requeue(ctx, order)
	}
	return err
}

func runUnderChangingLimit(ctx context.Context, client *holdfast.Client, tenant string, limitOf limitSource, report step) error {
	for {
		limit, changed := limitOf(tenant) // changed is a context that ends with this limit
		waiting, cancel := context.WithCancel(ctx)
		isCurrent := sync.OnceValue(context.AfterFunc(changed, cancel))
		err := client.ExpirableSemaphore("jobs:"+tenant).WithLimit(limit).Do(waiting, func(ctx context.Context) error {
			if !isCurrent() { // from here on, a change cancels nothing
				return context.Canceled
			}
			return report(ctx)
		})
		cancel()
		if isCurrent() {
			return err
		}
	}
}

func awaitImport(ctx context.Context, client *holdfast.Client, id string, enqueueParts func(id string, n int)) error {
	done := client.Latch("import:" + id) // each attempt needs a new id
	if _, err := done.TrySetCount(ctx, 3); err != nil {
		return err
	}
	enqueueParts(id, 3)
	return done.Await(ctx)
}

func importAndCountDown(ctx context.Context, client *holdfast.Client, id, part string, importPart namedStep) (err error) {
	_, err = client.Idempotent(ctx, "import:"+id+":"+part, 24*time.Hour, func(ctx context.Context) ([]byte, error) {
		if err := cmp.Or(importPart(ctx, part), ctx.Err()); err != nil {
			return nil, err
		}
		if err := client.Latch("import:" + id).CountDown(ctx); !errors.Is(err, holdfast.ErrUncertain) {
			return nil, err
		}
		return nil, nil // the client retries it
	}, holdfast.AtMost(time.Minute))
	return err
}

func callMeteredAPI(ctx context.Context, client *holdfast.Client, estimate int64, callAPI meteredCall) error {
	api := client.Quota("llm", // for an API that allows 60 requests and 60,000 tokens a minute; each rate leaves room for its burst
		rquota.Rate("requests", 59, time.Minute).Burst(1),
		rquota.Rate("tokens", 40_000, time.Minute).Burst(20_000))
	for {
		grant, err := api.Acquire(ctx, rquota.Cost("tokens", estimate)) // "requests" isn't named, so it costs 1
		if err != nil {
			return err // ErrNotAcquired if there is no room before the deadline of ctx
		}
		used, retryAfter, err := callAPI(ctx) // every 429 needs a positive retryAfter
		if err != nil {
			return err // the API may have served it, so refund nothing
		}
		// After a 429, every process waits. Pause first, or the refund admits a waiter.
		if err := api.Pause(context.WithoutCancel(ctx), min(retryAfter, time.Minute)); err != nil {
			return err
		}
		if err := grant.Settle(ctx, rquota.Cost("tokens", used)); err != nil || retryAfter == 0 {
			return err
		}
	}
}

func runNightly(ctx context.Context, client *holdfast.Client, buildReport reportBuilder, send namedStep) error {
	// go get github.com/holdfast-go/holdfast/schedule
	// Every process calls this. It blocks until ctx is canceled.
	return schedule.Run(ctx, client, "nightly", "CRON_TZ=Europe/Berlin 0 3 * * *", func(ctx context.Context, due time.Time) error {
		text, err := buildReport(ctx, due)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
		defer cancel()
		return send(ctx, text)
	}, schedule.AtMost(time.Hour))
}

func serveFeeds(ctx context.Context, client *holdfast.Client, feeds []string, follow follower, send namedStep) error {
	return client.Group("feeds").Serve(ctx, feeds, func(ctx context.Context, s rgroup.Shard) error {
		return follow(ctx, s.Name, func(ctx context.Context, event string) error { // for each event, until ctx ends
			_, err := client.Idempotent(ctx, "event:"+event, 24*time.Hour, func(ctx context.Context) ([]byte, error) {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
				defer cancel()
				return nil, send(ctx, event)
			})
			return err
		})
	})
}

func ensureToken(ctx context.Context, client *holdfast.Client, tenant string, store *tokenStore, refreshAndStore refresher) (Token, error) {
	token, err := holdfast.Ensure(ctx, client, "token:"+tenant,
		func(ctx context.Context) (Token, bool, error) { return store.Get(ctx, tenant) }, // loads the value, and reports whether it exists
		func(ctx context.Context) (Token, error) { // runs under a lock
			if err := ctx.Err(); err != nil {
				return Token{}, err
			}
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
			defer cancel()
			return refreshAndStore(ctx, tenant)
		}, holdfast.AtMost(time.Minute))
	// end of the block
	return token, err
}

func ensurePrice(ctx context.Context, client *holdfast.Client, id string, getCached priceLoader, readAndCache priceCreator) (int64, error) {
	price, err := holdfast.Ensure(ctx, client, "price:"+id, getCached, readAndCache, holdfast.AtMost(time.Minute))
	// end of the block
	return price, err
}

func changePrice(ctx context.Context, client *holdfast.Client, id string, prices *prices, amount int64) error {
	return client.Lock("price:"+id).Do(ctx, func(ctx context.Context) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		if err := prices.DeleteCached(ctx, id); err != nil {
			return err
		}
		return prices.Set(ctx, id, amount)
	})
}

func chargeOnce(ctx context.Context, client *holdfast.Client, order Order, charge charger) error {
	return client.ExpirableSemaphore("provider").WithLimit(2).Do(ctx, func(ctx context.Context) error {
		_, err := client.Idempotent(ctx, "charge:"+order.ID, 24*time.Hour, func(ctx context.Context) ([]byte, error) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
			defer cancel()
			return charge(ctx, order)
		})
		return err // acknowledge the message only after nil
	})
}

func handleOrders(client *holdfast.Client, mux *http.ServeMux, accountOf func(*http.Request) string,
	authenticate, limit holdfasthttp.Middleware, placeOrder http.Handler,
) error {
	once, err := holdfasthttp.Idempotency(client, holdfasthttp.IdempotencyConfig{
		Caller:    accountOf,
		Required:  true,
		Retryable: func(status int) bool { return status == http.StatusLocked },
	})
	if err != nil {
		return err
	}
	mux.Handle("POST /orders", authenticate(limit(once(placeOrder))))
	// end of the block
	return nil
}
