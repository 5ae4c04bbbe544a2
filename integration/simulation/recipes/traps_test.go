package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/schedule"
)

// Each function in this file is a tempting form of one in pages_test.go.

func depositUnshielded(ctx context.Context, client *holdfast.Client, bank *bank, id string, amount int64) error {
	return client.Lock("account:"+id).Do(ctx, func(ctx context.Context) error {
		balance, err := bank.Balance(ctx, id)
		if err != nil {
			return err
		}
		return bank.SetBalance(ctx, id, balance+amount)
	})
}

func depositWithShieldedDo(ctx context.Context, client *holdfast.Client, bank *bank, id string, amount int64) error {
	return depositUnshielded(context.WithoutCancel(ctx), client, bank, id, amount)
}

func runQueuedJobUnshielded(ctx context.Context, client *holdfast.Client, tenant string, order Order, ship, requeue orderStep) error {
	jobs := client.ExpirableSemaphore("jobs:" + tenant).WithLimit(1)
	err := jobs.Do(ctx, func(ctx context.Context) error { return ship(ctx, order) },
		holdfast.Wait(0), holdfast.AtMost(10*time.Minute))
	if busy, ok := errors.AsType[*holdfast.NotAcquiredError](err); ok && busy.Name == jobs.Name() {
		return requeue(ctx, order)
	}
	return err
}

func runWithShortWaits(ctx context.Context, client *holdfast.Client, tenant string, limitOf limitSource, report step) error {
	for {
		limit, _ := limitOf(tenant)
		err := client.ExpirableSemaphore("jobs:"+tenant).WithLimit(limit).Do(ctx, report, holdfast.Wait(time.Second))
		if !errors.Is(err, holdfast.ErrNotAcquired) {
			return err
		}
	}
}

func countDownAtEachDelivery(ctx context.Context, client *holdfast.Client, id, part string, importPart namedStep) error {
	if err := importPart(ctx, part); err != nil {
		return err
	}
	return client.Latch("import:" + id).CountDown(ctx)
}

func settleBeforeThePause(ctx context.Context, client *holdfast.Client, estimate int64, callAPI meteredCall) error {
	api := client.Quota("llm",
		rquota.Rate("requests", 59, time.Minute).Burst(1),
		rquota.Rate("tokens", 40_000, time.Minute).Burst(20_000))
	for {
		grant, err := api.Acquire(ctx, rquota.Cost("tokens", estimate))
		if err != nil {
			return err
		}
		used, retryAfter, _ := callAPI(ctx) // a call that has failed is refunded
		if err := grant.Settle(ctx, rquota.Cost("tokens", used)); err != nil || retryAfter == 0 {
			return err
		}
		if err := api.Pause(ctx, min(retryAfter, time.Minute)); err != nil {
			return err
		}
	}
}

func runNightlyUnshielded(ctx context.Context, client *holdfast.Client, buildReport reportBuilder, send namedStep) error {
	return schedule.Run(ctx, client, "nightly", "CRON_TZ=Europe/Berlin 0 3 * * *", func(ctx context.Context, due time.Time) error {
		text, err := buildReport(ctx, due)
		if err != nil {
			return err
		}
		return send(ctx, text)
	}, schedule.AtMost(time.Hour))
}

func serveFeedsWithTheShardsContext(ctx context.Context, client *holdfast.Client, feeds []string, follow follower, send namedStep) error {
	return client.Group("feeds").Serve(ctx, feeds, func(ctx context.Context, s rgroup.Shard) error { return follow(ctx, s.Name, send) })
}

func changePriceWithoutTheLock(ctx context.Context, _ *holdfast.Client, id string, prices *prices, amount int64) error {
	if err := prices.Set(ctx, id, amount); err != nil {
		return err
	}
	return prices.DeleteCached(ctx, id)
}

func changePriceBeforeTheLock(ctx context.Context, client *holdfast.Client, id string, prices *prices, amount int64) error {
	if err := prices.Set(ctx, id, amount); err != nil {
		return err
	}
	return client.Lock("price:"+id).Do(ctx, func(ctx context.Context) error { return prices.DeleteCached(ctx, id) })
}

func chargeUnshielded(ctx context.Context, client *holdfast.Client, order Order, charge charger) error {
	return client.ExpirableSemaphore("provider").WithLimit(2).Do(ctx, func(ctx context.Context) error {
		_, err := client.Idempotent(ctx, "charge:"+order.ID, 24*time.Hour, func(ctx context.Context) ([]byte, error) { return charge(ctx, order) })
		return err
	})
}
