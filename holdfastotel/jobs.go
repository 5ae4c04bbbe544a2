package holdfastotel

import (
	"context"
	"reflect"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/holdfast-go/holdfast/inspect"
)

// jobGauges reports the jobs in which this process takes part.
type jobGauges struct {
	overdue, failing metric.Float64ObservableGauge
	jobs             sync.Map // its keys are *watchedJob
	count            int      // of jobs; guarded by shared
	callback         metric.Registration
}

type watchedJob struct {
	attrs  attribute.Set
	status func() inspect.Job
}

// shared has the gauges of each meter that has a job. Clients with the same provider must share them, because the last
// value for a set of attributes replaces the others.
var shared = struct {
	sync.Mutex
	byMeter map[metric.Meter]*jobGauges
}{byMeter: make(map[metric.Meter]*jobGauges)}

func newJobGauges(m metric.Meter) *jobGauges {
	seconds := metric.WithUnit("s")
	g := &jobGauges{
		overdue: handled(m.Float64ObservableGauge("holdfast.job.overdue", seconds,
			metric.WithDescription("Time since the due time that a job has missed, or 0."))),
		failing: handled(m.Float64ObservableGauge("holdfast.job.failing", seconds,
			metric.WithDescription("Time since the due time from which a job has been failing, or 0."))),
	}
	g.callback = handled(m.RegisterCallback(g.observe, g.overdue, g.failing))
	return g
}

// watchJob reports a job to a meter until end is called.
func watchJob(m metric.Meter, job *watchedJob) (end func()) {
	if !reflect.ValueOf(m).Comparable() { // it can't be the key of a map
		m = &struct{ metric.Meter }{m}
	}
	shared.Lock()
	defer shared.Unlock()
	g := shared.byMeter[m]
	if g == nil {
		g = newJobGauges(m)
		shared.byMeter[m] = g
	}
	g.count++
	g.jobs.Store(job, nil)
	return func() {
		shared.Lock()
		defer shared.Unlock()
		g.jobs.Delete(job)
		g.count--
		if g.count > 0 {
			return
		}
		delete(shared.byMeter, m)
		if g.callback != nil {
			handled(g, g.callback.Unregister())
		}
	}
}

// observe reports the worst of the jobs that have the same attributes.
func (g *jobGauges) observe(_ context.Context, o metric.Observer) error {
	type series struct {
		attrs            attribute.Set
		overdue, failing float64
	}
	all := make(map[attribute.Distinct]series)
	for key := range g.jobs.Range {
		job := key.(*watchedJob)
		status, id := job.status(), job.attrs.Equivalent()
		all[id] = series{job.attrs, max(all[id].overdue, age(status.OverdueSince)), max(all[id].failing, age(status.FailingSince))}
	}
	for _, s := range all {
		o.ObserveFloat64(g.overdue, s.overdue, metric.WithAttributeSet(s.attrs))
		o.ObserveFloat64(g.failing, s.failing, metric.WithAttributeSet(s.attrs))
	}
	return nil
}

// age returns the seconds since a time of the server, or 0 for the zero time. Otherwise it is positive, even if this
// machine's clock is behind.
func age(since time.Time) float64 {
	if since.IsZero() {
		return 0
	}
	return max(time.Since(since), time.Millisecond).Seconds()
}
