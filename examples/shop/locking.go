package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rquota"
)

// This file has all of the shop's locking code.

// maxWait limits each wait for a lock, a permit or a quota. Behind Idempotency, a request's context isn't canceled when
// its client hangs up. While Redis is down, Idempotency itself waits for the command timeout.
const maxWait = 5 * time.Second

var plans = holdfasthttp.RateLimitConfig{
	Name:    "api",
	Key:     customer,
	Timeout: 3 * time.Second,
	Limits:  func(r *http.Request) []rquota.Limit { return planOf(r).requests },
}

// usage returns what the customer has used of its plan.
func (p *pod) usage(r *http.Request) (rquota.Decision, error) {
	return p.client.Quota(plans.QuotaName(customer(r)), plans.Limits(r)...).Usage(r.Context())
}

// protect limits each customer to the requests of its plan, and places an order once however often it is sent.
func (p *pod) protect(api http.Handler) (http.Handler, error) {
	limited, errLimit := holdfasthttp.RateLimit(p.client, plans)
	once, errOnce := holdfasthttp.Idempotency(p.client, holdfasthttp.IdempotencyConfig{Caller: customer, Required: true, Retryable: hadNoEffect})
	if err := errors.Join(errLimit, errOnce); err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /usage", api) // costs nothing, and works at the limit
	mux.Handle("/", identified(limited(once(api))))
	return mux, nil
}

var errTryLater = errors.New("nothing was changed")

// hadNoEffect reports whether a retry may run the handler again. The shop sends 423 only before it has changed anything.
func hadNoEffect(status int) bool { return status == http.StatusLocked }

// catalog returns the catalog. If it isn't cached, one pod builds it.
func (p *pod) catalog(ctx context.Context) (string, error) {
	catalog, err := holdfast.Ensure(ctx, p.client, "catalog", p.cachedCatalog, p.buildCatalog, holdfast.Wait(maxWait))
	if errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, holdfast.ErrUnavailable) {
		return "", errors.Join(errTryLater, err)
	}
	return catalog, err
}

// sell takes one item from the stock, if there is one.
func (p *pod) sell(ctx context.Context, item string) (order int64, err error) {
	waiting, cancel := context.WithTimeout(ctx, maxWait) // ByName has no Wait, and its lock outlives this context
	defer cancel()
	if err := p.client.ByName().Lock(waiting, "stock:"+item); err != nil {
		return 0, errors.Join(errTryLater, err)
	}
	defer func() { err = errors.Join(err, p.client.ByName().Unlock(ctx, "stock:"+item)) }()
	return p.takeFromStock(ctx, item)
}

// writeNote writes a gift note. A customer has at most the jobs of its plan at once, and an order has one writer.
// Neither name leaves a lasting key: the limit isn't stored, and the client has WithTokenTTL.
func (p *pod) writeNote(ctx context.Context, customer string, plan plan, order string) (note string, err error) {
	started := false
	err = p.client.ExpirableSemaphore("jobs:"+customer).WithLimit(plan.jobs).Do(ctx, func(ctx context.Context) error {
		return p.client.FencedLock("order:"+order).Do(ctx, func(ctx context.Context) error {
			started = true
			if note, err = p.askModel(ctx); err != nil {
				return err
			}
			return p.storeNote(ctx, order, note)
		}, holdfast.Wait(maxWait))
	}, holdfast.Wait(maxWait))
	if err != nil && !started {
		return "", errors.Join(errTryLater, err)
	}
	return note, err
}

// askModel calls the model within the limits that all pods share. After a 429 they all pause, and it tries again.
func (p *pod) askModel(ctx context.Context) (string, error) {
	model := p.client.Quota("model", rquota.Rate("requests", 60, time.Minute), rquota.Rate("tokens", 40_000, time.Minute))
	waiting, cancel := context.WithTimeout(ctx, maxWait) // for all attempts together
	defer cancel()
	for {
		grant, err := model.Acquire(waiting, rquota.Cost("tokens", noteTokens))
		if err != nil {
			return "", errors.Join(errTryLater, err) // the model has refused any earlier attempt
		}
		a, err := p.callModel(ctx)
		if err != nil {
			return "", err // the cost is unknown, so the estimate stays charged
		}
		err = errors.Join(model.Pause(context.WithoutCancel(ctx), a.retryAfter), grant.Settle(ctx, rquota.Cost("tokens", a.tokens)))
		if err != nil || a.retryAfter == 0 {
			return a.text, err
		}
	}
}

// ship runs the pod's share of the warehouses until ctx is canceled.
func (p *pod) ship(ctx context.Context) error {
	return p.client.Group("warehouses").Serve(ctx, warehouses, func(ctx context.Context, s rgroup.Shard) error {
		return p.shipFrom(ctx, s.Name)
	})
}
