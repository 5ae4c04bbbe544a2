package inspect

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// watchEvery is the poll interval. Renewals, expiry and new waiters publish no notification.
const watchEvery = time.Second

// Watch yields snapshots of a primitive as it changes.
//
// Deprecated: For this module only. Use holdfast.Client.Watch.
func Watch(ctx context.Context, s *core.Services, name string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		if ctx == nil {
			yield(Info{}, core.ErrNilContext("watch", name))
			return
		}
		key, err := s.Key(name)
		if err != nil {
			yield(Info{}, err)
			return
		}
		listener := s.Waits.Listen(channels(key)...)
		next := &head{}
		defer listener.Close()
		tick := time.NewTicker(watchEvery)
		defer tick.Stop()
		var shown Info
		reports := &reportCache{svc: s}
		failed, hasWorked := false, false
		for first := true; ; first = false {
			info, err := one(ctx, s, name)
			switch {
			case err != nil && (ctx.Err() != nil || !script.MayPass(err, hasWorked)):
				yield(Info{}, err)
				return
			case err != nil:
				// Redis may come back. Report the outage only once.
				if !failed && !yield(Info{Name: name, Key: key, Kind: Unknown}, err) {
					return
				}
				failed = true
			case first || failed || !same(shown, info):
				if reports.complete(ctx, &info); !yield(info, nil) {
					return
				}
				shown, failed, hasWorked = info, false, true
			}
			next.follow(listener, info, key)
			select {
			case <-listener.Wake:
			case <-tick.C:
			case <-s.Waits.Closed:
				yield(Info{}, fmt.Errorf("%w: watching %s", errs.ErrClosed, errs.Quote(name)))
				return
			case <-ctx.Done():
				yield(Info{}, fmt.Errorf("holdfast: watch %s: %w", errs.Quote(name), script.ContextError(ctx)))
				return
			}
		}
	}
}

// same reports whether a and b are equal apart from times, reports and the numbers of listeners and queued clients.
// Leases and tickets run down and are renewed without counting as a change.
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

// head tracks the first waiter in the queue of a fair lock. Releases are published on that waiter's channel.
type head struct {
	owner       string
	unsubscribe func() // nil if the queue is empty
}

// follow subscribes to the channel of the first waiter in i.Queue, instead of the previous one's.
func (h *head) follow(listener *wait.Listener, i Info, key string) {
	owner := ""
	if len(i.Queue) > 0 {
		owner = i.Queue[0].Owner
	}
	if owner == h.owner {
		return
	}
	if h.unsubscribe != nil {
		h.unsubscribe()
	}
	h.owner, h.unsubscribe = owner, nil
	if owner != "" {
		h.unsubscribe = listener.Add(keys.Prefixed("redisson_lock__channel", key) + ":" + owner)
	}
}
