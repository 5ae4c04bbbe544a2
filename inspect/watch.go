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

// watchEvery is how often a name is read where nothing is published: renewals,
// expiry, and what waits are not.
const watchEvery = time.Second

// Watch returns what stands at a name, and again after each change.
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
		news, next := s.Waits.Listen(channels(key)...), &head{}
		defer news.Close()
		tick := time.NewTicker(watchEvery)
		defer tick.Stop()
		var shown Info
		failed := false
		for first := true; ; first = false {
			info, err := One(ctx, s, name)
			switch {
			case err != nil && (ctx.Err() != nil || !script.Temporary(err)):
				yield(Info{}, err)
				return
			case err != nil:
				// Redis may come back. One word of it is enough.
				if !failed && !yield(Info{Name: name, Key: key, Kind: Unknown}, err) {
					return
				}
				failed = true
			case first || failed || !same(shown, info):
				if !yield(info, nil) {
					return
				}
				shown, failed = info, false
			}
			next.follow(news, info, key)
			select {
			case <-news.Wake:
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

// same reports whether nothing happened between a and b but that time went by:
// leases ran down, places in line came nearer, and went up again by a renewal.
func same(a, b Info) bool {
	still := func(i Info) Info {
		i.At, i.TTL, i.Listeners = time.Time{}, min(max(i.TTL, -1), 1), 0
		i.Holders = cloned(i.Holders, func(h *Holder) { h.TTL = min(max(h.TTL, -1), 1) })
		i.Queue = cloned(i.Queue, func(w *Waiter) { w.Until = time.Time{} })
		i.Writers = cloned(i.Writers, func(w *Waiter) { w.Until = time.Time{} })
		i.Readers = cloned(i.Readers, func(w *Waiter) { w.Until = time.Time{} })
		i.Permits = cloned(i.Permits, func(p *Permit) { p.Expires = time.Time{} })
		return i
	}
	return reflect.DeepEqual(still(a), still(b))
}

func cloned[T any](list []T, change func(*T)) []T {
	var out []T
	for _, v := range list {
		change(&v)
		out = append(out, v)
	}
	return out
}

// head is who is next in the queue of a fair lock: there its release is told.
type head struct {
	owner string
	leave func() // its channel
}

// follow listens on the channel of who is next in line.
func (h *head) follow(news *wait.Listener, i Info, key string) {
	owner := ""
	if len(i.Queue) > 0 {
		owner = i.Queue[0].Owner
	}
	if owner == h.owner {
		return
	}
	if h.leave != nil {
		h.leave()
	}
	h.owner, h.leave = owner, nil
	if owner != "" {
		h.leave = news.Add(keys.Prefixed("redisson_lock__channel", key) + ":" + owner)
	}
}
