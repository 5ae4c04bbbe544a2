package holdfastotel

import (
	"cmp"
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
	c.meters = cmp.Or(c.meters, otel.GetMeterProvider())
	c.tracers = cmp.Or(c.tracers, otel.GetTracerProvider())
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
