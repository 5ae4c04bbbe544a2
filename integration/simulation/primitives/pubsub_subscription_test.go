package primitives

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// unsubscribeTime is how soon a channel without waiters is unsubscribed.
const unsubscribeTime = time.Second + bubble.Moment

// libraryGoroutines returns how many goroutines of the caller's bubble were started by the library.
func libraryGoroutines() (n int) {
	synctest.Wait()
	buf := make([]byte, 16<<20)
	stacks := strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n") // the caller's is the first
	own := regexp.MustCompile(`synctest bubble \d+\]`).FindString(stacks[0])
	library := regexp.MustCompile(`holdfast/internal/[a-z]+/(lock|script|task|sched)\.`)
	for _, stack := range stacks {
		if strings.Contains(stack, own) && library.MatchString(stack) {
			n++
		}
	}
	return n
}

// Waits end by a grant, a timeout, a cancellation and an error.
func TestNothingStaysSubscribed(t *testing.T) {
	playEach(t, 1, map[string]time.Duration{"subscribed": bubble.Moment, "subscribing": bubble.RoundTrip}, func(s scene, pause time.Duration) {
		const rounds = 8
		a, b := s.party(), s.party()
		s.lock(a.Lock("first"))
		_, err := b.Lock("first").TryLock(s.Ctx, holdfast.Wait(bubble.Moment)) // starts the goroutines that stay
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		time.Sleep(unsubscribeTime)
		before := libraryGoroutines()

		for i := range rounds {
			name := func(end string) string { return fmt.Sprint(end, i) }
			h := s.lock(a.Lock(name("granted")))
			for _, end := range []string{"timeout", "canceled", "invalid"} {
				require.NoError(s, s.Admin.HSet(s.Ctx, name(end), "ghost:1", 1).Err())
			}
			ctx, cancel := context.WithCancel(s.Ctx)
			granted, invalid := s.passer(b.Lock(name("granted"))), s.waiter(b.Lock(name("invalid")))
			timeout := s.waiter(b.Lock(name("timeout")), holdfast.Wait(2*bubble.Moment))
			canceled := bubble.Async(func() (*holdfast.Hold, error) { return b.Lock(name("canceled")).Lock(ctx) })
			time.Sleep(pause)
			cancel()
			require.NoError(s, s.Admin.Set(s.Ctx, name("invalid"), "x", 0).Err())
			s.unlock(h)
			s.publish(name("invalid"), 1)
			s.granted(granted)
			require.ErrorIs(s, (<-timeout).Err, holdfast.ErrNotAcquired)
			require.ErrorIs(s, (<-canceled).Err, context.Canceled)
			require.ErrorIs(s, (<-invalid).Err, holdfast.ErrInvalid)
		}
		time.Sleep(unsubscribeTime)
		require.Empty(s, s.channels())
		require.Less(s, libraryGoroutines(), before+rounds/2)
		require.Zero(s, b.logged("connection lost"))
	})
}

// A wait whose subscription is never confirmed ends normally, and the next waiter on that name is still woken.
func TestTimedOutSubscriptionPoisonsNothing(t *testing.T) {
	play(t, func(s scene) {
		h, b := s.lock(s.Connect().Lock("n")), s.party(holdfast.WithPollFallback(time.Hour))
		b.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: faultproxy.DropReply})
		start := time.Now()
		_, err := b.Lock("n").TryLock(s.Ctx, holdfast.Wait(2*time.Second))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		s.RequireElapsed(start, 2*time.Second, 3, "refused")

		waiter := s.waiter(b.Lock("n"))
		time.Sleep(poll + brief) // the client abandons the connection
		start = time.Now()
		s.unlock(h)
		s.granted(waiter)
		s.RequireElapsed(start, 0, 2, "granted")
		time.Sleep(unsubscribeTime)
		require.Empty(s, s.channels())
	})
}

// One SUBSCRIBE is in flight at a time, and the next one has all names that arrived meanwhile.
func TestWaitersShareSubscriptionsAndAttempts(t *testing.T) {
	play(t, func(s scene) {
		const names, each = 24, 3
		a, b := s.Connect(), s.party()
		subscribes := b.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe")})
		var holds []*holdfast.Hold
		for i := range names {
			holds = append(holds, s.lock(a.Lock(fmt.Sprint(i))))
		}
		var waiters []<-chan bubble.Result
		for i := range names * each {
			waiters = append(waiters, s.passer(b.Lock(fmt.Sprint(i%names))))
		}
		time.Sleep(bubble.Moment)
		require.Len(s, s.channels(), names)
		require.LessOrEqual(s, subscribes.Hits(), names/4)
		require.Equal(s, 2*names, b.scripts())
		for _, h := range holds {
			s.unlock(h)
		}
		for _, w := range waiters {
			s.granted(w)
		}
		require.LessOrEqual(s, b.scripts(), 2*names+2*names*each)
	})
}

// A delayed subscription uses up the wait, but must not make a free lock appear busy.
func TestDelayedSubscriptionEndsWithAFinalAttempt(t *testing.T) {
	playEach(t, 1, map[string]int{"one caller": 1, "four callers": 4}, func(s scene, callers int) {
		const wait = 3 * time.Second
		h, b := s.lock(s.Connect().Lock("n")), s.party()
		late := b.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.DropRequest})
		start := time.Now()
		var waiters []<-chan bubble.Result
		for range callers {
			waiters = append(waiters, s.waiter(b.Lock("n"), holdfast.Wait(wait)))
		}
		<-late.Done()
		s.unlock(h)
		granted := 0
		for _, w := range waiters {
			if err := (<-w).Err; err != nil {
				require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			} else {
				granted++
			}
		}
		s.RequireElapsed(start, wait, 5, "all returned")
		require.Equal(s, 1, granted)
	})
}

func TestDeniedSubscriptionFallsBackToPolling(t *testing.T) {
	play(t, func(s scene) {
		const interval, polls = 300 * time.Millisecond, 10
		h, b := s.lock(s.Connect().Lock("n")), s.party(holdfast.WithPollFallback(interval))
		denied := b.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.Refusal("NOPERM no permissions to access a channel")})
		start := time.Now()
		waiter := s.waiter(b.Lock("n"))
		time.Sleep(polls*interval - interval/2)
		s.unlock(h)
		s.granted(waiter)
		require.Less(s, time.Since(start), (polls+1)*interval, "the interval is shorter than an eighth of the wait by then")
		require.LessOrEqual(s, b.scripts(), 8+30+2+2, "8 ms apart until 67 ms, an eighth of the wait until 2.4 s, and then the interval")
		require.LessOrEqual(s, denied.Hits(), 4, "SUBSCRIBE is repeated without backoff")
		require.Contains(s, []int{1, 2, 3, 4}, b.logged("SUBSCRIBE was refused"))
	})
}

func TestWaitersDontStampede(t *testing.T) {
	play(t, func(s scene) {
		const waiters = 50
		h, parties := s.lock(s.Connect().Lock("n")), []*party{s.party(), s.party()}
		var all []<-chan bubble.Result
		var inside atomic.Int32
		for i := range waiters {
			all = append(all, bubble.Async(func() (*holdfast.Hold, error) {
				return nil, parties[min(i%5, 1)].Lock("n").Do(s.Ctx, func(context.Context) error {
					assert.EqualValues(s, 1, inside.Add(1))
					time.Sleep(time.Millisecond)
					inside.Add(-1)
					return nil
				})
			}))
		}
		time.Sleep(poll + time.Second)
		for _, p := range parties {
			require.LessOrEqual(s, p.scripts(), 3, "two attempts and one poll")
			p.sent.Reset()
		}
		start := time.Now()
		s.unlock(h)
		for _, w := range all {
			s.granted(w)
		}
		s.RequireElapsed(start, waiters*time.Millisecond, 2*waiters+2, "all were served")
		require.LessOrEqual(s, parties[0].scripts()+parties[1].scripts(), 3*waiters, "a release, and an attempt by each client")
	})
}

func TestOldSignalsCauseNoBusyLoop(t *testing.T) {
	play(t, func(s scene) {
		b := s.party()
		for range 20 {
			require.NoError(s, b.Lock("n").Do(s.Ctx, nothing))
		}
		s.lock(s.Connect().Lock("n"))
		for range 3 {
			b.sent.Reset()
			_, err := b.Lock("n").TryLock(s.Ctx, holdfast.Wait(300*time.Millisecond))
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			require.LessOrEqual(s, b.scripts(), 3)
			require.NotEmpty(s, s.channels(), "the channel outlasts its last waiter")
			s.publish("n", 100)
		}
	})
}
