package holdfastotel_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfastotel"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

type fixture struct {
	spans  *tracetest.SpanRecorder
	reader *sdkmetric.ManualReader
	tracer trace.Tracer
	option holdfast.Option
}

func newFixture(opts ...holdfastotel.Option) *fixture {
	f := &fixture{spans: tracetest.NewSpanRecorder(), reader: sdkmetric.NewManualReader()}
	tracers := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(f.spans))
	f.tracer = tracers.Tracer("test")
	f.option = holdfastotel.Instrument(append(opts, holdfastotel.WithTracerProvider(tracers),
		holdfastotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(f.reader))))...)
	return f
}

// metrics returns the value of each sum and gauge, and the count of each histogram, by name and attributes.
func (f *fixture) metrics(t *testing.T) map[string]int64 {
	var data metricdata.ResourceMetrics
	require.NoError(t, f.reader.Collect(t.Context(), &data))
	values := make(map[string]int64)
	for _, m := range data.ScopeMetrics[0].Metrics {
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range data.DataPoints {
				values[m.Name+" "+p.Attributes.Encoded(attribute.DefaultEncoder())] = p.Value
			}
		case metricdata.Gauge[float64]:
			for _, p := range data.DataPoints {
				values[m.Name+" "+p.Attributes.Encoded(attribute.DefaultEncoder())] = int64(p.Value)
			}
		case metricdata.Histogram[float64]:
			for _, p := range data.DataPoints {
				values[m.Name+" "+p.Attributes.Encoded(attribute.DefaultEncoder())] = int64(p.Count)
			}
		}
	}
	return values
}

func TestWorkNestsInTheHold(t *testing.T) {
	f := newFixture()
	opts := clienttest.Options(f.option)
	a, b := holdfasttest.New(t, opts...), holdfasttest.New(t, opts...)
	pool := a.ExpirableSemaphore("pool").WithDefault(2)
	for kind, do := range map[string]func(context.Context, func(context.Context) error, ...rlock.Option) error{
		"lock":   a.Lock("n").Do,
		"multi":  a.MultiLock(a.Lock("n"), a.Lock("m")).Do,
		"quorum": rlock.Quorum(a.Lock("n"), b.Lock("n")).Do,
		"permit": pool.Do,
	} {
		f.spans.Reset()
		ctx, request := f.tracer.Start(t.Context(), "request")
		var parent trace.SpanContext
		require.NoError(t, do(ctx, func(ctx context.Context) error {
			parent = trace.SpanContextFromContext(ctx)
			return do(ctx, func(context.Context) error { return nil }, holdfast.Wait(0))
		}, nil), kind, "it must still re-enter")
		names := make(map[trace.SpanID]string)
		for _, s := range f.spans.Ended() {
			require.Equal(t, request.SpanContext().TraceID(), s.SpanContext().TraceID(), kind)
			names[s.SpanContext().SpanID()] = s.Name()
		}
		require.Equal(t, "holdfast hold", names[parent.SpanID()], kind)
	}
}

func TestReentriesAndInnerAttemptsAreMarked(t *testing.T) {
	f := newFixture()
	c := holdfasttest.New(t, clienttest.Options(f.option)...)
	require.NoError(t, c.MultiLock(c.Lock("a"), c.Lock("b")).Do(t.Context(), func(ctx context.Context) error {
		return c.Lock("a").Do(ctx, func(context.Context) error { return nil })
	}))
	require.Subset(t, f.metrics(t), map[string]int64{
		"holdfast.wait.duration holdfast.kind=multi":                      1,
		"holdfast.wait.duration holdfast.inner=true,holdfast.kind=lock":   2,
		"holdfast.hold.duration holdfast.inner=true,holdfast.kind=lock":   2,
		"holdfast.wait.duration holdfast.kind=lock,holdfast.reentry=true": 1,
	})
}

func TestWaitNamesItsBlockerAndNoLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, server := newFixture(), holdfasttest.NewServer(t)
		client := server.Client(f.option)
		h, err := server.Client().Lock("secret").Lock(t.Context())
		require.NoError(t, err)
		_, err = client.Lock("secret").TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)

		done := make(chan error)
		go func() { done <- client.Lock("secret").Do(t.Context(), func(context.Context) error { return nil }) }()
		synctest.Wait()
		require.Equal(t, int64(1), f.metrics(t)["holdfast.wait.active holdfast.kind=lock"])
		require.NoError(t, h.Unlock(t.Context()))
		require.NoError(t, <-done)

		spans := f.spans.Ended()
		require.Len(t, spans, 3)
		for _, s := range spans[:2] {
			require.Contains(t, s.Attributes(), attribute.String("holdfast.blocker", h.Owner()))
			require.Equal(t, codes.Unset, s.Status().Code)
		}
		require.NotContains(t, fmt.Sprint(tracetest.SpanStubsFromReadOnlySpans(spans), f.metrics(t)), "secret")
	})
}

func TestMetricsOfALostHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, server := newFixture(holdfastotel.WithNameAttributes(family)), holdfasttest.NewServer(t)
		client := server.Client(f.option)
		_, err := client.Lock("order:1").Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(11 * time.Second)
		require.Equal(t, 29*time.Second, server.Redis().PTTL(t.Context(), "order:1").Val(), "it was renewed")
		_, err = server.Lose(t.Context(), "order:1")
		require.NoError(t, err)
		require.NoError(t, client.Close()) // delivers the queued events
		require.Equal(t, map[string]int64{
			"holdfast.wait.active holdfast.kind=lock,lock=order":                   0,
			"holdfast.wait.duration holdfast.kind=lock,lock=order":                 1,
			"holdfast.hold.active holdfast.kind=lock,lock=order":                   0,
			"holdfast.hold.duration error.type=lost,holdfast.kind=lock,lock=order": 1,
			"holdfast.hold.losses error.type=lost,holdfast.kind=lock,lock=order":   1,
		}, f.metrics(t))
		require.Len(t, f.spans.Ended(), 2, "a renewal makes no span")
		require.Equal(t, codes.Error, f.spans.Ended()[1].Status().Code)
	})
}

func TestMetricsOfAQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		q := holdfasttest.New(t, f.option).Quota("api", rquota.Rate("day", 1, 24*time.Hour))
		_, err := q.Acquire(t.Context())
		require.NoError(t, err)
		_, err = q.Allow(t.Context())
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = q.Acquire(ctx)
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.Equal(t, map[string]int64{
			"holdfast.wait.active holdfast.kind=quota":                           0,
			"holdfast.wait.duration holdfast.kind=quota":                         1,
			"holdfast.wait.duration error.type=not_acquired,holdfast.kind=quota": 2,
		}, f.metrics(t))
		for _, s := range f.spans.Ended() {
			require.Equal(t, codes.Unset, s.Status().Code)
		}
	})
}

func TestCallsThatAreHeldBackAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const inFlight, more = 1000, 7
		f, server := newFixture(), holdfasttest.NewServer(t)
		rdb, hang := server.Redis(), hangingHook(make(chan struct{}))
		rdb.AddHook(hang)
		client, err := holdfast.New(rdb, f.option)
		require.NoError(t, err)
		var calls sync.WaitGroup
		for i := range inFlight + more {
			calls.Go(func() { _, _ = client.Quota(fmt.Sprint(i), rquota.Rate("r", 1, time.Hour)).Allow(t.Context()) }) // Close ends it
		}
		time.Sleep(time.Second)
		require.EqualValues(t, more, f.metrics(t)["holdfast.calls.held_back "])
		close(hang)
		require.NoError(t, client.Close())
		calls.Wait()
	})
}

// hangingHook delays all commands until it is closed.
type hangingHook chan struct{}

func (hangingHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h hangingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		<-h
		return next(ctx, cmd)
	}
}

func (h hangingHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		<-h
		return next(ctx, cmds)
	}
}

func TestOnlyFailuresMarkASpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, server := newFixture(), holdfasttest.NewServer(t)
		lock := server.Client(f.option).Lock("n")
		_, err := server.Client().Lock("n").Lock(t.Context())
		require.NoError(t, err)
		canceled, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(100*time.Millisecond, cancel).Stop()
		_, err = lock.Lock(canceled)
		require.ErrorIs(t, err, context.Canceled)
		_, err = lock.TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		late, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err = lock.Lock(late)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		for i, errType := range []string{"canceled", "not_acquired", "timeout"} {
			span := f.spans.Ended()[i]
			attrs := attribute.NewSet(span.Attributes()...)
			require.Equal(t, errType == "timeout", attrs.HasValue("error.type"), errType)
			require.Equal(t, errType == "timeout", span.Status().Code == codes.Error, errType)
			require.Contains(t, f.metrics(t), "holdfast.wait.duration error.type="+errType+",holdfast.kind=lock")
		}
	})
}

func TestCandidatesHaveTheirOwnSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		over := errors.New("the term is over")
		require.ErrorIs(t, holdfasttest.New(t, f.option).Election("e").Run(t.Context(), func(context.Context, relection.Term) error { return over }), over)
		require.Len(t, f.metrics(t), 4)
		for series := range f.metrics(t) {
			require.Contains(t, series, "holdfast.election=true")
		}
	})
}

func family(name string) []attribute.KeyValue {
	prefix, _, _ := strings.Cut(name, ":")
	return []attribute.KeyValue{attribute.String("lock", prefix)}
}

func ExampleInstrument() {
	server, err := holdfasttest.Start()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	spans := tracetest.NewSpanRecorder()
	tracers := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)) // by default, the global providers

	client := server.Client(holdfastotel.Instrument(holdfastotel.WithTracerProvider(tracers), holdfastotel.WithNameAttributes(family)))
	err = client.Lock("order:42").Do(context.Background(), func(context.Context) error { return nil })
	for _, span := range spans.Ended() {
		fmt.Println(span.Name(), span.Attributes()[1].Value.AsString(), err)
	}
	// Output:
	// holdfast wait order <nil>
	// holdfast hold order <nil>
}
