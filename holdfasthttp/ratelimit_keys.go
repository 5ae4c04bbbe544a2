package holdfasthttp

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/rquota"
)

// recheckInterval is how often Redis is asked about a key that is over its limit. Somebody may have reset its count.
const recheckInterval = 100 * time.Millisecond

// activeKeys remembers the keys that are being checked or were just refused.
type activeKeys struct {
	maxCommands int // in flight for one key; 0 means any number

	mu     sync.Mutex
	states map[string]*keyState
}

// keyState is what the requests of one key share.
type keyState struct {
	name     string
	signs    signsOfLife
	commands chan struct{} // a semaphore of maxCommands, or nil

	// Guarded by activeKeys.mu.
	users     int             // checks in flight, and recent ones that ended in a refusal
	refusal   rquota.Decision // the last one
	askedAt   time.Time       // when it was requested
	refusedAt time.Time       // when it arrived
	fullUntil time.Time       // no permit returns before this
	recheckAt time.Time
}

// refusalLocked returns the last refusal as of now, and whether it still holds.
func (k *keyState) refusalLocked(now time.Time) (rquota.Decision, bool) {
	if !now.Before(k.fullUntil) {
		return rquota.Decision{}, false
	}
	return k.agedRefusalLocked(now), true
}

// agedRefusalLocked returns the last refusal with its times as of now.
func (k *keyState) agedRefusalLocked(now time.Time) rquota.Decision {
	d, age := k.refusal, now.Sub(k.refusedAt)
	d.RetryAfter, d.Limits = max(d.RetryAfter-age, time.Millisecond), slices.Clone(d.Limits)
	for i, s := range d.Limits {
		d.Limits[i].Reset = max(s.Reset-age, time.Millisecond)
	}
	return d
}

// enter begins a check, which decide must continue. If a recent refusal makes the check unnecessary, it
// returns that refusal and no state.
func (a *activeKeys) enter(name string) (*keyState, rquota.Decision) {
	a.mu.Lock()
	defer a.mu.Unlock()
	k, now := a.states[name], time.Now()
	if k == nil {
		k = &keyState{name: name}
		if a.maxCommands > 0 {
			k.commands = make(chan struct{}, a.maxCommands)
		}
		a.states[name] = k
	}
	if d, holds := k.refusalLocked(now); holds && now.Before(k.recheckAt) {
		return nil, d
	}
	k.recheckAt = now.Add(recheckInterval)
	k.users++
	return k, rquota.Decision{}
}

// decide blocks until the key may send another command, and then calls ask, unless a request was refused meanwhile. It
// ends the check, except that leaveFailed must follow an error.
func (a *activeKeys) decide(ctx context.Context, k *keyState, ask func() (rquota.Decision, error)) (rquota.Decision, error) {
	if k.commands != nil {
		enteredAt := time.Now()
		select {
		case k.commands <- struct{}{}:
			defer func() { <-k.commands }()
		case <-ctx.Done():
			return rquota.Decision{}, fmt.Errorf("no reply from Redis to earlier requests of the key: %w", errs.NotBusy(context.Cause(ctx)))
		}
		if d, isRefused := a.leaveIfRefusedSince(k, enteredAt); isRefused {
			return d, nil
		}
	}
	askedAt := time.Now()
	d, err := ask()
	if err == nil {
		a.leaveDecided(k, askedAt, d)
	}
	return d, err
}

// leaveIfRefusedSince ends a check that began at enteredAt, if a refusal has arrived since that applies to it: one
// that still holds, or that was requested while the check waited.
func (a *activeKeys) leaveIfRefusedSince(k *keyState, enteredAt time.Time) (rquota.Decision, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if k.askedAt.After(enteredAt) || k.refusedAt.After(enteredAt) && now.Before(k.fullUntil) {
		a.releaseLocked(k)
		return k.agedRefusalLocked(now), true
	}
	return rquota.Decision{}, false
}

// leaveDecided ends a check that asked Redis at askedAt.
func (a *activeKeys) leaveDecided(k *keyState, askedAt time.Time, d rquota.Decision) {
	k.signs.add(task.Closer)
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.Allowed {
		if askedAt.After(k.refusedAt) {
			k.fullUntil = time.Time{}
		}
		a.releaseLocked(k)
		return
	}
	// Redis decided after askedAt, and may have rounded the wait up to a whole millisecond.
	k.refusal, k.askedAt, k.refusedAt, k.fullUntil = d, askedAt, time.Now(), askedAt.Add(d.RetryAfter-time.Millisecond)
	a.releaseLater(k)
}

// leaveFailed ends a check without a decision. It returns the last refusal, and whether that still holds.
func (a *activeKeys) leaveFailed(k *keyState) (rquota.Decision, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	d, holds := k.refusalLocked(now)
	if holds {
		k.recheckAt = now.Add(recheckInterval)
		a.releaseLater(k)
	} else {
		a.releaseLocked(k)
	}
	return d, holds
}

// releaseLater keeps a refusal until the next check of a busy key has begun.
func (a *activeKeys) releaseLater(k *keyState) {
	time.AfterFunc(2*recheckInterval, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.releaseLocked(k)
	})
}

func (a *activeKeys) releaseLocked(k *keyState) {
	k.users--
	if k.users == 0 {
		delete(a.states, k.name)
	}
}
