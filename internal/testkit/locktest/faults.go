package locktest

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Place is the environment for the fault scenarios: one or more servers behind fault proxies.
type Place struct {
	// Connect creates a client with its own proxies and a command timeout of redistest.Hang. They are closed when the
	// test ends.
	Connect func(t *testing.T, l Link) Party
	// Redis is a client for inspecting the same servers, bypassing the proxies.
	Redis redis.UniversalClient
	// Rival is as in Kind.
	Rival func(l rlock.Locker) rlock.Locker
	// Quiet is set if nothing else uses the servers, so that they may be paused.
	Quiet bool
}

// Link configures a client's connection to the servers. Zero values mean the defaults.
type Link struct {
	Lease time.Duration // lease of renewed holds
	Read  time.Duration // read timeout
	Poll  time.Duration // polling interval of waiters
}

// Party is one client.
type Party struct {
	Lock    func(name string) rlock.Locker
	Proxies []*faultproxy.Proxy // one for each server that it may reach
	Sent    *redistest.CommandCounter
}

// add adds a rule to all proxies. The commands for one name pass through only one of them.
func (p Party) add(r faultproxy.Rule) faults {
	var fs faults
	r.Optional = len(p.Proxies) > 1
	for _, x := range p.Proxies {
		fs = append(fs, x.Add(r))
	}
	return fs
}

func (p Party) each(f func(*faultproxy.Proxy)) {
	for _, x := range p.Proxies {
		f(x)
	}
}

// warm loads the scripts of a lock into the servers. Otherwise the first call of each script would get NOSCRIPT,
// and a fault would hit a command that does nothing.
func (p Party) warm(t *testing.T, name string) rlock.Locker {
	t.Helper()
	l := p.Lock(name)
	for range 2 { // the second unlock finds its script loaded, too
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	}
	return l
}

type faults []*faultproxy.Fault

func (fs faults) hits() (n int) {
	for _, f := range fs {
		n += f.Hits()
	}
	return n
}

func (fs faults) remove() {
	for _, f := range fs {
		f.Remove()
	}
}

// await blocks until the faults have been injected n times.
func (fs faults) await(t *testing.T, n int) {
	t.Helper()
	redistest.Eventually(t, func() bool { return fs.hits() >= n }, "the fault is injected")
}

var anyScript = faultproxy.Cmd("evalsha", "eval")

// connect returns a client whose leases don't expire and whose waiters don't poll. A read timeout of 0 is the default.
func (p Place) connect(t *testing.T, read time.Duration) Party {
	t.Helper()
	return p.Connect(t, Link{Lease: redistest.Never, Poll: redistest.Never, Read: read})
}

// shortRead is a read timeout that is meant to expire. If it also expires for other commands, they are retried.
const shortRead = 200 * time.Millisecond

func (p Place) rival(l rlock.Locker) rlock.Locker {
	if p.Rival == nil {
		return l
	}
	return p.Rival(l)
}

// requireNothing waits until no key or channel has part in its name. It ignores fencing token keys, which outlive
// their lock.
func (p Place) requireNothing(t *testing.T, part string) {
	t.Helper()
	var left []string
	redistest.Eventually(t, func() bool {
		ks, err := redistest.Keys(t.Context(), p.Redis, part)
		if err != nil {
			return false
		}
		ks = slices.DeleteFunc(ks, func(k string) bool { return strings.HasPrefix(k, "redisson_lock_token:") })
		cs, err := redistest.Channels(t.Context(), p.Redis, part)
		left = append(ks, cs...)
		return err == nil && len(left) == 0
	}, "no key or channel contains %s", part)
}

// RunFaults runs the fault scenarios that apply to every kind of lock.
func RunFaults(t *testing.T, p Place) {
	for _, c := range []struct {
		name string
		run  func(*testing.T, Place)
	}{
		{"CancelDuringTheGrant", cancelDuringGrant},
		{"CancelledAtRandomMoments", cancelledAtRandom},
		{"AcquireSentTwiceCountsOnce", acquireSentTwice},
		{"UnlockSentTwice", unlockSentTwice},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, p) })
	}
}

// A caller that cancels while the grant's reply is in flight leaves nothing behind.
func cancelDuringGrant(t *testing.T, p Place) {
	c := p.connect(t, 0)
	n := name(t)
	l := c.warm(t, n)
	deliver := make(chan struct{})
	granted := c.add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(deliver)})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	call := async(func() (*rlock.Hold, error) { return l.Lock(ctx) })
	granted.await(t, 1)
	redistest.Eventually(t, func() bool { return p.Redis.Exists(t.Context(), n).Val() == 1 }, "the server grants it")
	cancel()
	r := redistest.Receive(t, call, "the call returns without a reply")
	require.ErrorIs(t, r.err, context.Canceled)
	require.Nil(t, r.hold)
	close(deliver)
	granted.remove()
	p.requireNothing(t, n)
}

// Canceling at any moment leaves no key, goroutine or subscription.
func cancelledAtRandom(t *testing.T, p Place) {
	const workers, each = 30, 10
	c := p.connect(t, 0)
	n := name(t)
	c.each(func(x *faultproxy.Proxy) { x.SetLatency(time.Microsecond, 3*time.Millisecond) })
	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			for j := range each {
				l := c.Lock(n + "-" + strconv.Itoa((i+j)%10))
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(rand.N(12*time.Millisecond), cancel)
				h, err := l.Lock(ctx)
				switch {
				case err == nil:
					// Unlock may return ErrUncertain, because ctx can be canceled during the call.
					if err := h.Unlock(ctx); err != nil && !errors.Is(err, errs.ErrUncertain) {
						t.Error(err)
					}
				case !errors.Is(err, context.Canceled):
					t.Error(err)
				}
				cancel()
			}
		})
	}
	wg.Wait()
	p.requireNothing(t, n+"-")
}

// RequireLost waits until a hold's context is canceled, and requires that its cause and the error of Unlock are
// ErrLost.
func RequireLost(t testing.TB, h *rlock.Hold) {
	t.Helper()
	redistest.Receive(t, h.Context().Done(), "the hold's context is canceled")
	require.ErrorIs(t, context.Cause(h.Context()), errs.ErrLost)
	err := h.Unlock(t.Context())
	require.ErrorIs(t, err, errs.ErrNotHeld)
	require.ErrorIs(t, err, errs.ErrLost)
}

// requireOnce acquires and releases a lock under a fault, and requires that the acquisition counts once.
func (p Place) requireOnce(t *testing.T, l rlock.Locker) {
	t.Helper()
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	n, err := l.HoldCount(h.Context())
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.NoError(t, h.Unlock(t.Context()))
	held, err := p.Redis.Exists(t.Context(), l.Name()).Result()
	require.NoError(t, err)
	require.Zero(t, held, "one unlock did not release it")
}

// A retried acquisition counts once.
func acquireSentTwice(t *testing.T, p Place) {
	for what, do := range map[string]faultproxy.Action{
		"reply dropped":       faultproxy.DropReply,
		"closed after it ran": faultproxy.CloseAfterForward,
		"request dropped":     faultproxy.DropRequest,
		"closed before":       faultproxy.CloseBeforeForward,
	} {
		t.Run(what, func(t *testing.T) {
			c := p.connect(t, shortRead)
			const times = 2
			l := c.warm(t, name(t))
			fault := c.add(faultproxy.Rule{Match: anyScript, Times: times, Do: do})
			p.requireOnce(t, l)
			fault.await(t, times)
		})
	}
	if !p.Quiet {
		return
	}
	t.Run("paused", func(t *testing.T) {
		l := p.connect(t, shortRead).warm(t, name(t))
		require.NoError(t, redistest.EachMaster(t.Context(), p.Redis, func(ctx context.Context, rdb redis.UniversalClient) error {
			return rdb.Do(ctx, "client", "pause", 2*shortRead.Milliseconds(), "all").Err()
		}))
		p.requireOnce(t, l)
	})
}

// An unlock whose reply was lost succeeds, releases one hold, and wakes the waiter.
func unlockSentTwice(t *testing.T, p Place) {
	for what, do := range map[string]faultproxy.Action{
		"reply dropped": faultproxy.DropReply, "closed after it ran": faultproxy.CloseAfterForward,
	} {
		t.Run(what, func(t *testing.T) {
			c, other := p.connect(t, shortRead), p.connect(t, 0)
			n := name(t)
			l := c.warm(t, n)
			ctx := owner.With(t.Context(), owner.New())
			for range 2 {
				_, err := l.Lock(ctx, rlock.Lease(redistest.Never)) // a re-entry without its own lease may stay local
				require.NoError(t, err)
			}
			theirs := p.rival(other.Lock(n))
			waiter := async(func() (*rlock.Hold, error) { return theirs.Lock(t.Context()) })
			redistest.Eventually(t, func() bool {
				// The waiter has made an attempt, subscribed, and retried.
				channels, err := redistest.Channels(t.Context(), p.Redis, n)
				return err == nil && len(channels) > 0 && other.Sent.Count("evalsha", "eval") >= 2
			}, "the waiter has subscribed")

			for left := 1; left >= 0; left-- {
				lost := c.add(faultproxy.Rule{Match: anyScript, Times: 1, Do: do})
				require.NoError(t, l.Unlock(ctx))
				lost.await(t, 1)
				lost.remove()
				n, err := l.HoldCount(ctx)
				require.NoError(t, err)
				require.Equal(t, left, n)
			}
			r := redistest.Receive(t, waiter, "the waiter is woken")
			require.NoError(t, r.err)
			err := l.Unlock(ctx)
			require.ErrorIs(t, err, errs.ErrNotHeld)
			require.NotErrorIs(t, err, errs.ErrLost)
			require.NoError(t, r.hold.Context().Err())
			require.NoError(t, r.hold.Unlock(t.Context()))
			p.requireNothing(t, n)
		})
	}
}

// result is the result of a call on another goroutine.
type result struct {
	hold *rlock.Hold
	err  error
}

func async(f func() (*rlock.Hold, error)) <-chan result {
	c := make(chan result, 1)
	go func() {
		h, err := f()
		c <- result{h, err}
	}()
	return c
}
