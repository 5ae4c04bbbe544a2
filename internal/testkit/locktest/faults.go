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

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Place is the environment for the fault scenarios: one or more servers behind fault proxies.
type Place struct {
	// Connect creates a client with its own proxies. They are closed when the test ends.
	Connect func(t *testing.T, l Link) Party
	// Redis is a client for inspecting the same servers, bypassing the proxies.
	Redis redis.UniversalClient
	// Rival is as in Kind.
	Rival func(l rlock.Locker) rlock.Locker
	// Guard, if set, is called before a scenario that must not leak goroutines while its client stays open. The
	// function it returns is called after the scenario.
	Guard func(t *testing.T, p Party) (check func())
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

func (fs faults) await(t *testing.T) {
	t.Helper()
	redistest.Eventually(t, func() bool { return fs.hits() > 0 }, "the fault is injected")
}

var anyScript = faultproxy.Cmd("evalsha", "eval")

const (
	shortLease = 1500 * time.Millisecond // a lease short enough to observe renewals
	never      = 10 * time.Minute
)

func (p Place) rival(l rlock.Locker) rlock.Locker {
	if p.Rival == nil {
		return l
	}
	return p.Rival(l)
}

func (p Place) guard(t *testing.T, party Party) func() {
	if p.Guard == nil {
		return func() {}
	}
	return p.Guard(t, party)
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
		{"NoRenewalAfterTheRelease", noRenewalAfterRelease},
		{"CancelDuringTheGrant", cancelDuringGrant},
		{"CancelledAtRandomMoments", cancelledAtRandom},
		{"LossByCutLink", cutLink},
		{"LossByDeletion", deleted},
		{"AcquireSentTwiceCountsOnce", acquireSentTwice},
		{"UnlockSentTwice", unlockSentTwice},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, p) })
	}
}

// Renewal must stop with the release, however the two interleave.
func noRenewalAfterRelease(t *testing.T, p Place) {
	const lease = 300 * time.Millisecond
	c := p.Connect(t, Link{Lease: lease})
	n := name(t)
	check := p.guard(t, c)
	var wg sync.WaitGroup
	for i := range 200 {
		l := c.Lock(n + "-" + strconv.Itoa(i%20))
		wg.Go(func() {
			for range 5 {
				ctx, cancel := context.WithCancel(t.Context())
				if rand.N(3) == 0 {
					time.AfterFunc(rand.N(2*time.Millisecond), cancel)
				}
				h, err := l.Lock(ctx)
				if err == nil {
					err = h.Unlock(ctx)
				}
				// On a slow machine a lease as short as this one may be over.
				if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, errs.ErrLost) {
					t.Error(err)
				}
				cancel()
			}
		})
	}
	wg.Wait()
	p.requireNothing(t, n+"-")
	check()
	c.Sent.Reset()
	throughout(t, lease, "something is still renewed", func() bool { return c.Sent.Count("evalsha", "eval") == 0 })
}

// A caller that cancels while the grant's reply is in flight leaves nothing behind.
func cancelDuringGrant(t *testing.T, p Place) {
	for _, deadline := range []bool{false, true} {
		c := p.Connect(t, Link{Lease: shortLease})
		n := name(t)
		l := c.warm(t, n)
		check := p.guard(t, c)
		deliver := make(chan struct{})
		granted := c.add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(deliver)})

		want := context.Canceled
		ctx, cancel := context.WithCancel(t.Context())
		if deadline {
			want = context.DeadlineExceeded
			ctx, cancel = context.WithTimeout(t.Context(), time.Second) // after the grant, before the read timeout
		}
		call := async(func() (*rlock.Hold, error) { return l.Lock(ctx) })
		granted.await(t)
		held, err := p.Redis.Exists(t.Context(), n).Result()
		require.NoError(t, err)
		require.EqualValues(t, 1, held, "the server has granted it")
		if !deadline {
			cancel()
		}
		r := await(t, call, 4*time.Second, "the call returns immediately") // sooner than the read timeout
		require.ErrorIs(t, r.err, want)
		require.Nil(t, r.hold)
		close(deliver)
		granted.remove()
		p.requireNothing(t, n)
		throughout(t, shortLease/2, "the key reappeared", func() bool {
			held, err := p.Redis.Exists(t.Context(), n).Result()
			return err == nil && held == 0
		})
		check()
		cancel()
	}
}

// Canceling at any moment leaves no key, goroutine or subscription.
func cancelledAtRandom(t *testing.T, p Place) {
	const workers, each = 30, 20
	c := p.Connect(t, Link{})
	n := name(t)
	c.each(func(x *faultproxy.Proxy) { x.SetLatency(time.Microsecond, 3*time.Millisecond) })
	check := p.guard(t, c)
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
	check()
}

// RequireLost waits until a hold's context is canceled, and requires that its cause and the error of Unlock are
// ErrLost.
func RequireLost(t testing.TB, h *rlock.Hold) {
	t.Helper()
	select {
	case <-h.Context().Done():
	case <-time.After(prompt):
		t.Fatal("the hold's context was not canceled")
	}
	require.ErrorIs(t, context.Cause(h.Context()), errs.ErrLost)
	err := h.Unlock(t.Context())
	require.ErrorIs(t, err, errs.ErrNotHeld)
	require.ErrorIs(t, err, errs.ErrLost)
}

// A partitioned holder is notified before its lease expires on the server.
func cutLink(t *testing.T, p Place) {
	c, other := p.Connect(t, Link{Lease: shortLease}), p.Connect(t, Link{Lease: never})
	n := name(t)
	h, err := c.Lock(n).Lock(t.Context())
	require.NoError(t, err)
	c.each(func(x *faultproxy.Proxy) { x.Refuse(true); x.Cut() })
	theirs, err := p.rival(other.Lock(n)).TryLock(t.Context(), rlock.Wait(4*prompt))
	require.NoError(t, err)
	require.Error(t, h.Context().Err())
	c.each(func(x *faultproxy.Proxy) { x.Refuse(false) })
	RequireLost(t, h)
	require.NoError(t, theirs.Unlock(t.Context()), "the other hold was affected")
}

// The next renewal detects a deleted key.
func deleted(t *testing.T, p Place) {
	other := p.Connect(t, Link{Lease: never})
	Patiently(t, 2*shortLease, func(lease time.Duration) bool {
		n := name(t)
		h, err := p.Connect(t, Link{Lease: lease}).Lock(n).Lock(t.Context())
		require.NoError(t, err)
		ends := h.ExpiresAt()
		require.NoError(t, p.Redis.Del(t.Context(), n).Err())
		theirs, err := p.rival(other.Lock(n)).TryLock(t.Context(), rlock.Wait(prompt))
		require.NoError(t, err)
		RequireLost(t, h)
		early := time.Now().Before(ends) // otherwise only the lease's expiry ended the hold
		if !early {
			t.Logf("lease %v: loss detected %v before expiry", lease, time.Until(ends))
		}
		require.NoError(t, theirs.Unlock(t.Context()))
		return early
	})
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
			c := p.Connect(t, Link{Read: 300 * time.Millisecond, Lease: never})
			for _, times := range []int{1, 3} {
				l := c.warm(t, name(t))
				fault := c.add(faultproxy.Rule{Match: anyScript, Times: times, Do: do})
				p.requireOnce(t, l)
				require.Equal(t, times, fault.hits())
				fault.remove()
			}
		})
	}
	if !p.Quiet {
		return
	}
	t.Run("paused", func(t *testing.T) {
		l := p.Connect(t, Link{Read: 200 * time.Millisecond, Lease: never}).warm(t, name(t))
		require.NoError(t, redistest.EachMaster(t.Context(), p.Redis, func(ctx context.Context, rdb redis.UniversalClient) error {
			return rdb.Do(ctx, "client", "pause", 400, "all").Err()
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
			c, other := p.Connect(t, Link{Read: 300 * time.Millisecond, Lease: never}), p.Connect(t, Link{Poll: never, Lease: never})
			n := name(t)
			l := c.warm(t, n)
			ctx := owner.With(t.Context(), owner.New())
			for range 2 {
				_, err := l.Lock(ctx, rlock.Lease(never)) // a re-entry without its own lease may stay local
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
				require.Equal(t, 1, lost.hits())
				lost.remove()
				n, err := l.HoldCount(ctx)
				require.NoError(t, err)
				require.Equal(t, left, n)
			}
			r := await(t, waiter, prompt, "the waiter is woken")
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

func await(t *testing.T, c <-chan result, d time.Duration, what string) result {
	t.Helper()
	select {
	case r := <-c:
		return r
	case <-time.After(d):
		t.Fatalf("not within %v: %s", d, what)
		return result{}
	}
}

// throughout fails the test if cond is false at any time during d.
func throughout(t *testing.T, d time.Duration, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(d); time.Now().Before(end); <-tick.C {
		if !cond() {
			t.Fatal(what)
		}
	}
}
