package holdfastotel

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"

	"github.com/holdfast-go/holdfast"
)

type instruments struct {
	waitDuration, holdDuration         metric.Float64Histogram
	waits, holds                       metric.Int64UpDownCounter
	losses, renewalFailures, deadlocks metric.Int64Counter
	callsHeldBack                      metric.Int64Counter
}

// buckets reach from a local round trip to a nightly job, in seconds.
var buckets = metric.WithExplicitBucketBoundaries(0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800)

func newInstruments(m metric.Meter) instruments {
	seconds := metric.WithUnit("s")
	return instruments{
		waitDuration: handled(m.Float64Histogram("holdfast.wait.duration", seconds, buckets,
			metric.WithDescription("Duration of calls that acquire a lock or permits."))),
		holdDuration: handled(m.Float64Histogram("holdfast.hold.duration", seconds, buckets,
			metric.WithDescription("Duration of holds."))),
		waits: handled(m.Int64UpDownCounter("holdfast.wait.active", metric.WithUnit("{wait}"),
			metric.WithDescription("Number of calls that are acquiring a lock or permits."))),
		holds: handled(m.Int64UpDownCounter("holdfast.hold.active", metric.WithUnit("{hold}"),
			metric.WithDescription("Number of holds."))),
		losses: handled(m.Int64Counter("holdfast.hold.losses", metric.WithUnit("{loss}"),
			metric.WithDescription("Number of holds that ended without a release."))),
		renewalFailures: handled(m.Int64Counter("holdfast.renewal.failures", metric.WithUnit("{failure}"),
			metric.WithDescription("Number of failed renewals of a lease."))),
		deadlocks: handled(m.Int64Counter("holdfast.deadlocks", metric.WithUnit("{deadlock}"),
			metric.WithDescription("Number of deadlocks that this client was part of."))),
		callsHeldBack: handled(m.Int64Counter("holdfast.calls.held_back", metric.WithUnit("{call}"),
			metric.WithDescription("Number of new calls that waited in the client, because Redis was slower than they arrived."))),
	}
}

// handled passes err to OpenTelemetry's error handler. A meter returns a usable instrument even then.
func handled[T any](instrument T, err error) T {
	if err != nil {
		otel.Handle(err)
	}
	return instrument
}

// These values of error.type are outcomes that a caller expects. Only metrics have them.
const (
	notAcquired = "not_acquired"
	canceled    = "canceled"
)

// errorTypes are the values of error.type. The first match applies.
var errorTypes = []struct {
	err  error
	name string
}{
	{holdfast.ErrDeadlock, "deadlock"},
	{holdfast.ErrHeldTooLong, "held_too_long"},
	{holdfast.ErrLost, "lost"},
	{holdfast.ErrNotAcquired, notAcquired},
	{holdfast.ErrClosed, "closed"},
	{holdfast.ErrUncertain, "uncertain"},
	{holdfast.ErrDenied, "denied"},
	{holdfast.ErrUnavailable, "unavailable"},
	{holdfast.ErrNotReplicated, "not_replicated"},
	{context.DeadlineExceeded, "timeout"},
	{context.Canceled, canceled},
	{holdfast.ErrInvalid, "invalid"},
	{holdfast.ErrReentry, "reentry"},
	{holdfast.ErrUpgrade, "upgrade"},
}

func errorType(err error) string {
	for _, t := range errorTypes {
		if errors.Is(err, t.err) {
			return t.name
		}
	}
	return "_OTHER" // as the semantic conventions name it
}
