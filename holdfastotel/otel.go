// Package holdfastotel reports a holdfast client's waits and holds to OpenTelemetry.
//
//	client, err := holdfast.Open(url, holdfastotel.Instrument())
//
// # Metrics
//
//	holdfast.wait.duration     histogram, s     of each call that acquires, even if it doesn't have to wait
//	holdfast.wait.active       up-down counter  such calls in progress
//	holdfast.hold.duration     histogram, s     of each hold and expirable permit
//	holdfast.hold.active       up-down counter  holds and expirable permits
//	holdfast.hold.losses       counter          holds that ended without a release, other than by Client.Close
//	holdfast.renewal.failures  counter          renewals that failed, each of which is retried
//	holdfast.deadlocks         counter          confirmed deadlocks; each client in a cycle counts it
//	holdfast.calls.held_back   counter          new calls that waited in the client, because Redis was slower than they arrived
//	holdfast.job.overdue       gauge, s         since the due time that a scheduled job has missed, or 0
//	holdfast.job.failing       gauge, s         since the due time from which a job has been failing, or 0
//
// Each process that takes part in a job reports the job's gauges, even while Redis is down. The gauges have only the
// attributes of [WithNameAttributes]. If several jobs have the same attributes, a gauge shows their largest value.
//
// holdfast.calls.held_back has no attributes.
//
// All other metrics have the attribute holdfast.kind, such as "lock", "permit" or "quota". A failure adds error.type,
// such as "not_acquired", "timeout" or "held_too_long". A call that a quota refuses is "not_acquired". The waits and
// holds of elections, of the shards of groups and of scheduled jobs have the attribute holdfast.election set to true.
// Leave them out of alerts on waiting.
//
// A call whose caller already holds the lock has holdfast.reentry set to true. A multi lock, a quorum and Ensure record
// one wait for the whole call, of the kind "multi", "quorum" or "ensure". Their attempts, of which there can be many, and
// the holds of their members have holdfast.inner set to true. To count each call once, leave out both.
//
// # Spans
//
// Each call that acquires a lock or permits creates a span "holdfast wait". If the call had to wait for a lock, the
// attribute holdfast.blocker is the ID of the holder, if that is known. Each hold creates a span "holdfast hold". The
// hold's context carries that span, so the spans of the work under the lock are its children. Renewals create no spans.
// A span that fails has the status Error and the attribute error.type. A busy lock, or a wait that its caller cancels,
// is not a failure, so its span has neither.
//
// Lock names often contain IDs of users or orders. So names are not exported, and neither are error texts, which quote
// them. Use [WithNameAttributes] to export attributes that you derive from a name.
package holdfastotel

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// scope is the name of the instrumentation scope.
const scope = "github.com/holdfast-go/holdfast/holdfastotel"

const (
	kindKey      = attribute.Key("holdfast.kind")
	electionKey  = attribute.Key("holdfast.election")
	reentryKey   = attribute.Key("holdfast.reentry")
	innerKey     = attribute.Key("holdfast.inner")
	blockerKey   = attribute.Key("holdfast.blocker")
	holderKey    = attribute.Key("holdfast.holder")
	errorTypeKey = attribute.Key("error.type")
)

// Option configures [Instrument].
type Option func(*config)

type config struct {
	meters  metric.MeterProvider
	tracers trace.TracerProvider
	ofName  func(name string) []attribute.KeyValue
}

// WithMeterProvider sets the provider of the metrics. By default, or if it is nil, the global one is used.
func WithMeterProvider(p metric.MeterProvider) Option { return func(c *config) { c.meters = p } }

// WithTracerProvider sets the provider of the spans. By default, or if it is nil, the global one is used.
func WithTracerProvider(p trace.TracerProvider) Option { return func(c *config) { c.tracers = p } }

// WithNameAttributes adds the attributes that f returns for a lock's name to all metrics and spans. Each distinct value
// is a time series, so return the family of a name, such as "order" for "order:42". f is called concurrently.
// The name of a multi lock is the names of its members, joined by commas.
func WithNameAttributes(f func(name string) []attribute.KeyValue) Option {
	return func(c *config) { c.ofName = f }
}

// Instrument returns the client option that records metrics and spans. It can be combined with holdfast.WithObserver.
// If an instrument can't be created, the error goes to OpenTelemetry's error handler.
func Instrument(opts ...Option) holdfast.Option {
	var c config
	for _, set := range opts {
		if set != nil {
			set(&c)
		}
	}
	if c.meters == nil {
		c.meters = otel.GetMeterProvider()
	}
	if c.tracers == nil {
		c.tracers = otel.GetTracerProvider()
	}
	meter := c.meters.Meter(scope)
	r := &recorder{instruments: newInstruments(meter), meter: meter, tracer: c.tracers.Tracer(scope), ofName: c.ofName}
	return holdfast.WithInstrumentation(holdfast.Instrumentation{Wait: r.wait, Hold: r.hold, Job: r.job, Observe: r.observe, HeldBack: r.heldBack})
}

type recorder struct {
	instruments
	meter  metric.Meter
	tracer trace.Tracer
	ofName func(string) []attribute.KeyValue
}

func (r *recorder) attributes(about holdfast.Subject) []attribute.KeyValue {
	attrs := []attribute.KeyValue{kindKey.String(about.Kind)}
	if about.Election {
		attrs = append(attrs, electionKey.Bool(true))
	}
	if about.Reentry {
		attrs = append(attrs, reentryKey.Bool(true))
	}
	if about.Inner {
		attrs = append(attrs, innerKey.Bool(true))
	}
	if r.ofName != nil {
		attrs = append(attrs, r.ofName(about.Name)...)
	}
	return attrs
}

// period is a wait or a hold in progress. It doesn't keep the caller's context, which may lead to a leaked hold.
type period struct {
	span     trace.Span
	attrs    []attribute.KeyValue
	start    time.Time
	active   metric.Int64UpDownCounter
	duration metric.Float64Histogram
}

func (r *recorder) begin(about holdfast.Subject, spanName string, p *period) context.Context {
	p.attrs, p.start = r.attributes(about), time.Now()
	ctx, span := r.tracer.Start(about.Context, spanName, trace.WithAttributes(p.attrs...))
	p.span = span
	p.active.Add(ctx, 1, metric.WithAttributes(p.attrs...))
	return ctx
}

// end records the outcome, and returns its attributes.
func (p *period) end(err error) metric.MeasurementOption {
	ctx := trace.ContextWithSpan(context.Background(), p.span) // for exemplars
	p.active.Add(ctx, -1, metric.WithAttributes(p.attrs...))
	if err != nil {
		errType := errorType(err)
		p.attrs = append(p.attrs, errorTypeKey.String(errType))
		if errType != notAcquired && errType != canceled {
			p.span.SetAttributes(errorTypeKey.String(errType))
			p.span.SetStatus(codes.Error, "") // the error's text would quote the lock's name
		}
	}
	outcome := metric.WithAttributes(p.attrs...)
	p.duration.Record(ctx, time.Since(p.start).Seconds(), outcome)
	p.span.End()
	return outcome
}

func (r *recorder) wait(about holdfast.Subject) func(blocker string, err error) {
	p := &period{active: r.waits, duration: r.waitDuration}
	r.begin(about, "holdfast wait", p)
	return func(blocker string, err error) {
		if blocker != "" {
			p.span.SetAttributes(blockerKey.String(blocker))
		}
		p.end(err)
	}
}

func (r *recorder) hold(about holdfast.Subject) (context.Context, func(holdfast.Event)) {
	p := &period{active: r.holds, duration: r.holdDuration}
	ctx := r.begin(about, "holdfast hold", p)
	p.span.SetAttributes(holderKey.String(about.Owner))
	return ctx, func(e holdfast.Event) {
		switch e := e.(type) {
		case holdfast.Released:
			p.end(e.Err)
		case holdfast.HoldLost:
			if outcome := p.end(e.Cause); errors.Is(e.Cause, holdfast.ErrLost) {
				r.losses.Add(context.Background(), 1, outcome)
			}
		}
	}
}

func (r *recorder) job(about holdfast.Subject, status func() inspect.Job) (end func()) {
	var attrs []attribute.KeyValue
	if r.ofName != nil {
		attrs = append(attrs, r.ofName(about.Name)...) // a copy, because a set sorts its attributes
	}
	return watchJob(r.meter, &watchedJob{attribute.NewSet(attrs...), status})
}

func (r *recorder) heldBack(calls int) { r.callsHeldBack.Add(context.Background(), int64(calls)) }

func (r *recorder) observe(e holdfast.Event) {
	switch e := e.(type) {
	case holdfast.RenewalFailed:
		r.renewalFailures.Add(e.Context, 1, metric.WithAttributes(append(r.attributes(e.Subject), errorTypeKey.String(errorType(e.Err)))...))
	case holdfast.DeadlockFound:
		r.deadlocks.Add(e.Context, 1, metric.WithAttributes(r.attributes(e.Subject)...))
	}
}
