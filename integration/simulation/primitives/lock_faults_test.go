package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// losses are the ways in which a command gets no reply.
var losses = map[string]faultproxy.Action{
	"reply lost": faultproxy.DropReply, "request lost": faultproxy.DropRequest,
	"closed": faultproxy.CloseAfterForward, "closed before": faultproxy.CloseBeforeForward,
}

// A caller whose context ends while its grant is in flight returns at once, and leaves nothing behind.
func TestCancelDuringTheGrantLeavesNothing(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Fenced", "Fair", "Write", "ReadThenWrite", "Multi"} {
		for _, how := range []string{"cancel", "deadline"} {
			playAs(t, kind+"/"+how, func(s scene) {
				p, c := connectVia(s)
				reply := make(chan struct{})
				p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(reply)})
				leave := giveUps[how].queue(s, c, contractKinds[kind].lock(process{c}, lockName))
				require.EqualValues(s, 1, bubble.Val(s, s.Admin.Exists(s.Ctx, lockName)), "the server has granted it")
				s.RequireElapsed(leave(), 0, 0, "the call returned")
				close(reply)
				time.Sleep(settle)
				requireNothingLeft(s)
			})
		}
	}
}

// An acquisition or release takes effect once, even if its first command gets no reply.
func TestLostCommandsCountOnce(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Fenced", "Fair", "Write", "ReadThenWrite"} {
		for subtest, fault := range losses {
			playAs(t, kind+"/"+subtest, func(s scene) {
				p, c := connectVia(s)
				l, owner := contractKinds[kind].lock(process{c}, lockName), as(s, "a")
				for i, want := range []int{1, 2, 1, 0} {
					lost := p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: fault})
					if i < 2 {
						take(s, owner, l, rlock.Lease(time.Duration(want)*time.Hour))
					} else {
						require.NoError(s, l.Unlock(owner))
					}
					count, err := l.HoldCount(owner)
					require.NoError(s, err)
					require.Equal(s, want, count)
					require.Equal(s, 1, lost.Hits())
				}
				require.ErrorIs(s, l.Unlock(owner), holdfast.ErrNotHeld)
				requireNothingLeft(s)
			})
		}
	}
}

// A waiter that is notified of a release while its attempt is in flight retries at once, because the reply is older
// than the notification.
func TestReleaseDuringAnAttemptCausesARetry(t *testing.T) {
	play(t, func(s scene) {
		h := take(s, s.Ctx, s.Connect().RWLock(lockName).Write())
		p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ContextTimeoutEnabled = false })
		reply := make(chan struct{})
		once(s, p, "acquire.lua", faultproxy.Pass)
		once(s, p, "acquire.lua", faultproxy.HoldReply(reply)) // sent once the subscription is confirmed
		w := queue(s, s.Ctx, s.Client(rdb).RWLock(lockName).Read())
		s.unlock(h)
		time.Sleep(settle)
		replied := time.Now()
		close(reply)
		w.granted()
		s.RequireElapsed(replied, bubble.RoundTrip, 1, "the waiter acquired")
	})
}

// The hook's retry finds the lock released, which is no loss.
func TestUnlockSucceedsIfAHookRetriesIt(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Fenced", "Fair", "Write", "ReadThenWrite"} {
		playAs(t, kind, func(s scene) {
			p, c := connectVia(s)
			s.Redis(c).AddHook(redistest.RetryHook{})
			h := take(s, s.Ctx, contractKinds[kind].lock(process{c}, lockName))
			p.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
			s.unlock(h)
			requireNothingLeft(s)
		})
	}
}

func TestCanceledAcquireThatAHookRetriesLeavesNothing(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Fenced", "Fair", "Write", "ReadThenWrite"} {
		playAs(t, kind, func(s scene) {
			p, c := connectVia(s)
			l := contractKinds[kind].lock(process{c}, lockName)
			s.unlock(take(s, s.Ctx, l))
			ctx, cancel := context.WithCancel(s.Ctx)
			defer cancel()
			s.Redis(c).AddHook(redistest.RetryHook{BeforeRetry: cancel})
			p.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
			if h, err := l.TryLock(ctx); err == nil { // a caller that sends its own command may get the grant
				s.unlock(h)
			}
			time.Sleep(settle)
			requireNothingLeft(s)
		})
	}
}

// The command runs, its reply is lost, and the hook's retry is denied.
func TestExtendAndUnlockAreUncertainIfOnlyTheirRetryIsDenied(t *testing.T) {
	t.Parallel()
	for call, send := range map[string]func(context.Context, *holdfast.Hold) error{
		"Extend": func(ctx context.Context, h *holdfast.Hold) error { return h.Extend(ctx, time.Hour) },
		"Unlock": func(ctx context.Context, h *holdfast.Hold) error { return h.Unlock(ctx) },
	} {
		playAs(t, call, func(s scene) {
			p, c := connectVia(s)
			h := take(s, s.Ctx, c.Lock(lockName))
			s.Redis(c).AddHook(redistest.RetryHook{BeforeRetry: func() {
				p.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.Refusal("NOPERM no permission")})
			}})
			p.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
			err := send(s.Ctx, h)
			require.ErrorIs(s, err, holdfast.ErrDenied)
			require.ErrorIs(s, err, holdfast.ErrUncertain)
		})
	}
}
