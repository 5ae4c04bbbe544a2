package holdfastotel_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfastotel"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func TestHealthyJobDoesNotHideOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, server := &fixture{reader: sdkmetric.NewManualReader()}, holdfasttest.NewServer(t)
		meters := holdfastotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(f.reader)))
		ctx, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		start := func(name string, work func(context.Context, time.Time) error) {
			client := server.Client(holdfastotel.Instrument(meters))
			next := func(after time.Time) time.Time { return after.Truncate(time.Minute).Add(time.Minute) }
			calls.Go(func() {
				assert.ErrorIs(t, client.RunJob(ctx, name, holdfast.Job{Next: next, Func: work}), context.Canceled)
			})
			synctest.Wait()
		}
		start("hangs", func(ctx context.Context, _ time.Time) error { <-ctx.Done(); return ctx.Err() })
		start("fails", func(context.Context, time.Time) error { return errors.New("failed") })
		start("works", func(context.Context, time.Time) error { return nil })

		time.Sleep(110 * time.Second)
		require.Subset(t, f.metrics(t), map[string]int64{"holdfast.job.overdue ": 0, "holdfast.job.failing ": 50})
		time.Sleep(30 * time.Second)
		require.Subset(t, f.metrics(t), map[string]int64{"holdfast.job.overdue ": 20, "holdfast.job.failing ": 80})
		cancel()
		calls.Wait()
		require.NotContains(t, f.metrics(t), "holdfast.job.overdue ")
	})
}
