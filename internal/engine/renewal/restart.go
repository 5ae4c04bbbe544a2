package renewal

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/watchdog"
)

// This file is the holder's side of package restarts: the question once a second, and the rechecks after a restart.
//
// A recheck is a renewal for the rest of the lease, because a snapshot may have an earlier expiry. It waits for no replica, which
// would take longer than the pause, so it moves no deadline.

// A Held is a hold that is rechecked.
type Held struct {
	// Lease has the key, the field and the Renewal. It is lost if Redis doesn't have the hold. It may be a stand-in.
	Lease *watchdog.Lease
	// Until is how long Redis must keep the hold.
	Until time.Time
}

// A HoldSource has holds that are rechecked.
type HoldSource interface {
	// HeldKeys returns the keys of the holds that Held would return, or a few more.
	HeldKeys() []string
	// Held returns the holds whose key matches.
	Held(matches func(key string) bool) []Held
}

// restartWatch is the state of both.
type restartWatch struct {
	isAsking atomic.Bool
	count    atomic.Uint64 // the calls of Recheck

	mu sync.Mutex
	// rechecks cancels the rechecks of each server, which its next restart replaces.
	rechecks map[script.Server]context.CancelFunc
}

// Keep is Watchdog.Keep. For as long as any lease is kept, the client asks its servers whether they have restarted.
func (s *Renewer) Keep(l *watchdog.Lease) {
	s.Watchdog.Keep(l)
	s.scheduleQuestions()
}

// scheduleQuestions sets the timer of the next questions, unless it is set. No goroutine runs until then.
func (s *Renewer) scheduleQuestions() {
	if !s.restarts.isAsking.Load() && s.restarts.isAsking.CompareAndSwap(false, true) {
		time.AfterFunc(restarts.AskInterval, func() { s.cfg.Tasks.Do(s.askServers) })
	}
}

func (s *Renewer) askServers() {
	s.restarts.isAsking.Store(false) // first, so that a lease that is kept meanwhile sets the timer
	if s.Watchdog.Len() == 0 {
		return
	}
	s.scheduleQuestions()
	for _, key := range s.keyOfEachServer() {
		s.cfg.Runner.AskAboutRestart(key)
	}
}

// keyOfEachServer returns one key for each server on which the client holds something. On a cluster that follows the slot map.
func (s *Renewer) keyOfEachServer() (chosen []string) {
	if !s.cfg.Runner.IsCluster {
		return []string{""}
	}
	var hasSlot [keys.Slots]bool
	hasServer := make(map[script.Server]bool)
	for _, source := range s.cfg.Sources() {
		for _, key := range source.HeldKeys() {
			if slot := keys.Slot(key); !hasSlot[slot] {
				hasSlot[slot] = true
				if server := s.cfg.Runner.Server(key); !hasServer[server] {
					hasServer[server], chosen = true, append(chosen, key)
				}
			}
		}
	}
	return chosen
}

// Restarts returns how often the client has found that another process has become one of its servers.
func (s *Renewer) Restarts() uint64 { return s.restarts.count.Load() }

// Recheck checks all holds on a server in the background, because another process has become that server.
func (s *Renewer) Recheck(server script.Server) {
	w := &s.restarts
	w.count.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if cancel := w.rechecks[server]; cancel != nil {
		cancel()
	}
	if w.rechecks == nil {
		w.rechecks = make(map[script.Server]context.CancelFunc)
	}
	ctx, cancel := context.WithCancel(s.cfg.Tasks.Context())
	w.rechecks[server] = cancel
	s.cfg.Tasks.Go(func() {
		// A slot map that is outdated, or a grant that is on its way to its caller, can hide a hold from the first pass.
		seen := make(map[[2]string]bool)
		s.recheckAll(ctx, server, seen)
		if task.Sleep(restarts.AskInterval, ctx.Done()) {
			s.recheckAll(ctx, server, seen)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if ctx.Err() == nil {
			delete(w.rechecks, server)
		}
		cancel()
	})
}

const (
	// recheckBatch and recheckConcurrency are the holds in one batch, and the batches in flight.
	recheckBatch       = 200
	recheckConcurrency = 4
	// recheckStep is to what the rest of a lease is rounded up, so that leases share scripts.
	recheckStep = 50 * time.Millisecond
	// recheckTime is for how long rechecks are repeated at restarts.RetryInterval. After that they are a second apart.
	recheckTime = time.Minute
)

// recheckAll blocks until each hold of a server has been found, is lost, or has ended. It skips the keys and fields in seen,
// and adds the others.
func (s *Renewer) recheckAll(ctx context.Context, server script.Server, seen map[[2]string]bool) {
	byRenewal := make(map[any][]Held)
	for _, source := range s.cfg.Sources() {
		for _, h := range source.Held(func(key string) bool { return s.cfg.Runner.Server(key) == server }) {
			if id := [2]string{h.Lease.Key, h.Lease.Field}; !seen[id] {
				seen[id] = true
				byRenewal[h.Lease.Renew] = append(byRenewal[h.Lease.Renew], h)
			}
		}
	}
	var batches [][]Held
	for _, held := range byRenewal {
		slices.SortFunc(held, func(a, b Held) int { return a.Until.Compare(b.Until) })
		batches = slices.AppendSeq(batches, slices.Chunk(held, recheckBatch))
	}
	for began := time.Now(); ; {
		var isDown atomic.Bool // one batch that finds the server down saves the others
		task.Each(len(batches), recheckConcurrency, func(i int) error {
			if !isDown.Load() && ctx.Err() == nil {
				var err error
				batches[i], err = s.recheck(ctx, batches[i])
				isDown.CompareAndSwap(false, script.Temporary(err))
			}
			return nil
		})
		batches = slices.DeleteFunc(batches, func(held []Held) bool { return len(held) == 0 })
		if len(batches) > 1 { // a batch whose slot stays down must not keep the others waiting
			batches = append(batches[1:], batches[0])
		}
		interval := restarts.RetryInterval
		if time.Since(began) > recheckTime {
			interval = restarts.AskInterval
		}
		if len(batches) == 0 || !task.Sleep(interval, ctx.Done()) {
			return
		}
	}
}

// recheck makes one attempt for holds that share a Renewal, and returns those that got no answer. If none has, it returns the cause.
func (s *Renewer) recheck(ctx context.Context, held []Held) (unanswered []Held, err error) {
	now := time.Now()
	held = slices.DeleteFunc(held, func(h Held) bool { return h.Lease.Over() || !h.Until.After(now) })
	leases := make([]*watchdog.Lease, len(held))
	for i, h := range held {
		leases[i] = h.Lease
	}
	rest := func(i int) time.Duration {
		return min(held[i].Until.Sub(now).Truncate(recheckStep)+recheckStep, lease.Max)
	}
	for i, result := range s.renewFor(ctx, leases, round{purpose: rechecking, durationOf: rest}) {
		switch l := leases[i]; result.Verdict {
		case watchdog.Gone:
			l.Lose(fmt.Errorf("%w: %s: the server has restarted or was replaced, and doesn't have it", errs.ErrLost, errs.Quote(l.Name)))
		case watchdog.Unknown:
			unanswered, err = append(unanswered, held[i]), result.Err
		case watchdog.Renewed:
		}
	}
	if len(unanswered) < len(held) {
		return unanswered, nil
	}
	return unanswered, err
}
