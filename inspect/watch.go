package inspect

import (
	"context"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// watchEvery is the poll interval. Renewals, expiry and new waiters publish no notification.
const watchEvery = time.Second

// Watch yields snapshots of a primitive as it changes.
func (r Reader) Watch(ctx context.Context, name string) iter.Seq2[Info, error] {
	o := object.New(r.Services, name)
	return func(yield func(Info, error) bool) {
		newView := func() object.View[Info] {
			return &view{obj: o, began: time.Now(), reports: &reportCache{svc: r.Services}}
		}
		for info, err := range object.Watch(ctx, o, newView) {
			if err != nil && o.Validate(ctx, "watch") == nil && ctx.Err() == nil && script.MayPass(err, true) {
				info = Info{Name: o.Name(), Key: o.RedisKey(), Kind: Unknown}
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

// view implements object.View.
type view struct {
	obj       *object.Object
	began     time.Time
	reports   *reportCache
	shown     Info
	isCurrent bool // shown is from the last poll, or the same as that
}

func (v *view) Poll(ctx context.Context) (states []Info, ttl time.Duration, err error) {
	info, err := v.reports.timeOne(ctx, v.obj.Name())
	if err == nil && (!v.isCurrent || !same(v.shown, info)) {
		v.reports.complete(ctx, &info)
		states, v.shown = []Info{info}, info
	}
	v.isCurrent = err == nil
	return states, watchEvery - sched.Rounding - time.Since(v.began)%watchEvery, err
}

// Channels includes the channel of a fair lock's first waiter, because the lock's releases are published there.
func (v *view) Channels() []string {
	key := v.obj.RedisKey()
	if len(v.shown.Queue) == 0 {
		return channels(key)
	}
	return append(channels(key), keys.Prefixed("redisson_lock__channel", key)+":"+v.shown.Queue[0].Owner)
}

func (v *view) Last() Info { return v.shown }

// same reports whether a and b are equal apart from times, reports and the numbers of listeners and queued clients.
// Leases and tickets run down and are renewed without counting as a change. The times of a job do count: they are due
// times, which don't move with the clock.
func same(a, b Info) bool {
	normalize := func(i Info) Info {
		i.At = time.Time{}
		i.TTL = min(max(i.TTL, -1), 1)
		i.Listeners, i.Watchers, i.QueuedClients = 0, 0, 0
		i.LongHolds, i.SlowWaits, i.Deadlocks, i.ReportsErr, i.HoldEnded = nil, nil, nil, nil, false
		i.Holders = cloned(i.Holders, func(h *Holder) { h.TTL = min(max(h.TTL, -1), 1) })
		i.Queue = cloned(i.Queue, func(w *Waiter) { w.Until = time.Time{} })
		i.Writers = cloned(i.Writers, func(w *Waiter) { w.Until = time.Time{} })
		i.Readers = cloned(i.Readers, func(w *Waiter) { w.Until = time.Time{} })
		i.Permits = cloned(i.Permits, func(p *Permit) { p.Expires = time.Time{} })
		slices.SortFunc(i.Permits, func(a, b Permit) int { return strings.Compare(a.ID, b.ID) }) // a renewal reorders them
		return i
	}
	return reflect.DeepEqual(normalize(a), normalize(b))
}

func cloned[T any](list []T, change func(*T)) []T {
	var out []T
	for _, v := range list {
		change(&v)
		out = append(out, v)
	}
	return out
}
