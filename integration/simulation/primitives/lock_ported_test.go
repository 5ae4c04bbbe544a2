package primitives

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// These tests run the idioms of Java code as docs/redisson.md ports them.

// caller is a layer that calls a ported method.
type caller struct {
	hasOwner bool
	call     func(s scene, c *holdfast.Client, method func(context.Context))
}

var callers = map[string]caller{
	"no owner": {call: func(s scene, _ *holdfast.Client, method func(context.Context)) { method(s.Ctx) }},
	"owner": {hasOwner: true, call: func(s scene, _ *holdfast.Client, method func(context.Context)) {
		method(holdfast.WithOwner(s.Ctx))
	}},
	"under another lock": {call: func(s scene, c *holdfast.Client, method func(context.Context)) {
		require.NoError(s, c.Lock("outer").Do(holdfast.WithOwner(s.Ctx), func(ctx context.Context) error {
			method(ctx)
			return nil
		}))
	}},
	"in a job": {call: func(s scene, c *holdfast.Client, method func(context.Context)) {
		ctx, stop := context.WithCancel(s.Ctx)
		defer stop()
		require.ErrorIs(s, c.RunJob(ctx, "job", holdfast.Job{
			Next: func(t time.Time) time.Time { return t.Truncate(time.Second).Add(time.Second) },
			Func: func(ctx context.Context, _ time.Time) error {
				defer stop()
				method(ctx)
				return nil
			},
		}), context.Canceled)
	}},
	"sibling goroutines": {call: func(s scene, c *holdfast.Client, method func(context.Context)) {
		require.NoError(s, c.Lock("outer").Do(s.Ctx, func(ctx context.Context) error {
			var siblings sync.WaitGroup
			for range 3 {
				siblings.Go(func() { method(ctx) })
			}
			siblings.Wait()
			return nil
		}))
	}},
}

// logBuffer collects the warnings of clients.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) option() holdfast.Option {
	return holdfast.WithLogger(slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn})))
}

// aboutIsHeld returns the lines that mention IsHeld.
func (l *logBuffer) aboutIsHeld() (lines []string) {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, "IsHeld") {
			lines = append(lines, line)
		}
	}
	return lines
}

// Keep the hold, defer its Unlock, and pass on its context.
func TestTaughtFormIsRightInEveryLayer(t *testing.T) {
	t.Parallel()
	for layer, caller := range callers {
		t.Run(layer, func(t *testing.T) {
			playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
				var log logBuffer
				p := connect(log.option())
				l := k.lock(p, lockName)
				locked := func(ctx context.Context, work func(context.Context)) {
					h, err := l.TryLock(ctx, rlock.Wait(time.Minute))
					if !assert.NoError(s, err) {
						return
					}
					defer func() { assert.NoError(s, h.Unlock(ctx)) }()
					work(h.Context())
				}
				var mu sync.Mutex
				var running, most int
				count := func(step int) {
					mu.Lock()
					defer mu.Unlock()
					running += step
					most = max(most, running)
				}
				caller.call(s, p[0], func(ctx context.Context) {
					locked(ctx, func(ctx context.Context) {
						locked(ctx, func(ctx context.Context) { // a deeper layer re-enters
							count(1)
							defer count(-1)
							held, err := l.IsHeld(ctx)
							assert.NoError(s, err)
							assert.True(s, held)
							time.Sleep(settle)
						})
					})
				})
				require.Positive(s, most)
				if isShared := k.rival != nil && !k.rivalShares; !isShared {
					require.Equal(s, 1, most, "holders at once")
				}
				time.Sleep(settle)
				requireNothingLeft(s)
				require.Empty(s, log.aboutIsHeld())
			})
		})
	}
}

// finally { if (lock.isHeldByCurrentThread()) lock.unlock(); }
func TestLiteralFinallyWithoutAnOwnerIsLoggedOnce(t *testing.T) {
	t.Parallel()
	for layer, caller := range callers {
		t.Run(layer, func(t *testing.T) {
			playKinds(t, []string{"Lock", "Fair", "ReadThenWrite", "Write", "Multi", "Quorum"}, func(s scene, k kind, connect func(...holdfast.Option) process) {
				var log logBuffer
				p := connect(log.option())
				turn := make(chan struct{}, 1) // waiting for a mutex would stop the fake time
				var orders int
				var taken, asked string
				caller.call(s, p[0], func(ctx context.Context) {
					turn <- struct{}{}
					defer func() { <-turn }()
					for range 2 {
						orders++
						l := k.lock(p, fmt.Sprint("order:", orders))
						taken = lineBelow()
						_, err := l.Lock(ctx)
						assert.NoError(s, err)
						asked = lineBelow()
						held, _ := l.IsHeld(ctx) // the idiom ignores the error
						assert.Equal(s, caller.hasOwner, held)
					}
				})
				warnings := log.aboutIsHeld()
				if caller.hasOwner {
					require.Empty(s, warnings)
					return
				}
				require.NotEmpty(s, warnings)
				require.LessOrEqual(s, len(warnings), len(p), "one for each client")
				for _, want := range []string{"name=order:1", "taken=" + taken, "asked=" + asked, "defer its Unlock"} {
					require.Contains(s, warnings[0], want)
				}
			})
		})
	}
}

func TestIsHeldDoesNotWarnAboutTheHoldOfAnotherRequest(t *testing.T) {
	playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
		var log logBuffer
		p := connect(log.option())
		l := k.lock(p, lockName)
		take(s, take(s, s.Ctx, p[0].Lock("first")).Context(), l)
		require.False(s, must(l.IsHeld(take(s, s.Ctx, p[0].Lock("second")).Context())))
		require.False(s, must(l.IsHeld(holdfast.WithOwner(s.Ctx))))
		owned := k.lock(p, "owned")
		take(s, holdfast.WithOwner(s.Ctx), owned)
		_, err := owned.IsHeld(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNoOwner)
		require.Empty(s, log.aboutIsHeld())
	})
}

// finally { if (lock.isLocked() && lock.isHeldByCurrentThread()) lock.unlock(); }
func TestIsLockedKnowsTheHoldOfACanceledRequest(t *testing.T) {
	playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
		l := k.lock(connect(), lockName)
		ctx, cancel := context.WithCancel(holdfast.WithOwner(s.Ctx))
		take(s, ctx, l)
		cancel()
		locked, err := l.IsLocked(ctx)
		require.ErrorIs(s, err, context.Canceled)
		require.True(s, locked)
		require.NoError(s, l.Unlock(ctx))
		locked, err = l.IsLocked(ctx)
		require.ErrorIs(s, err, context.Canceled)
		require.False(s, locked)
	})
}

func TestIsLockedInAnOutageLastsUntilTheLeaseEnds(t *testing.T) {
	playKinds(t, nil, func(s scene, k kind, connect func(...holdfast.Option) process) {
		p := connect()
		l := k.lock(p, lockName)
		take(s, s.Ctx, l)
		cutOff(s, p)
		locked, err := l.IsLocked(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.True(s, locked)
		if k.rival != nil {
			locked, err = k.rival(p, lockName).IsLocked(s.Ctx)
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.False(s, locked, "the other side of a read-write lock")
		}
		time.Sleep(lease)
		locked, err = l.IsLocked(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.False(s, locked)
	})
}

func TestQuorumSaysWhenIsLockedDependsOnASilentMember(t *testing.T) {
	playKinds(t, []string{"Quorum"}, func(s scene, k kind, connect func(...holdfast.Option) process) {
		p := connect()
		l := k.lock(p, lockName)
		take(s, s.Ctx, l)
		time.Sleep(time.Second) // for the last member
		cutOff(s, p[2:])
		require.True(s, must(l.IsLocked(s.Ctx)))
		require.NoError(s, s.Admin.Del(s.Ctx, lockName).Err())
		locked, err := l.IsLocked(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.True(s, locked)
	})
}

// In Java, the re-entry would restart the lease of both holds.
func TestReentryDoesNotExtendAFixedLease(t *testing.T) {
	playAs(t, "", func(s scene) {
		const fixed = 10 * time.Second
		l, start := s.Connect().Lock(lockName), time.Now()
		outer := take(s, s.Ctx, l, rlock.Lease(fixed))
		time.Sleep(fixed / 2)
		inner := take(s, outer.Context(), l, rlock.Lease(fixed))
		awaitLoss(s, outer)
		require.Less(s, time.Since(start), fixed)
		require.ErrorIs(s, context.Cause(inner.Context()), holdfast.ErrLost)
	})
}
