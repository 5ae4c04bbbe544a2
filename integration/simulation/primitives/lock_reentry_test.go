package primitives

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// lockHere acquires a lock, and returns the file and line of the call.
func lockHere(s scene, ctx context.Context, l rlock.Locker) (*rlock.Hold, string) {
	s.Helper()
	_, _, line, _ := runtime.Caller(0)
	h, err := l.Lock(ctx)
	require.NoError(s, err)
	return h, fmt.Sprintf("lock_reentry_test.go:%d", line+1)
}

// logged reports whether one line of the log contains all parts.
func logged(log *redistest.Diary, parts ...string) bool {
	for line := range strings.Lines(log.String()) {
		if !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(line, p) }) {
			return true
		}
	}
	return false
}

// A call with the context of an enclosing hold waits for the nested hold, which may be a deadlock. The error says where
// the nested hold was acquired, and how to fix the call.
func TestOlderContextFailsWithADeadlockHint(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Lock", "Spin", "Fenced", "Fair", "Write"} {
		playAs(t, kind, func(s scene) {
			l := contractKinds[kind].lock(s.Process(bubble.RoundTrip), lockName)
			outer := take(s, s.Ctx, l)
			inner, site := lockHere(s, outer.Context(), l)
			requireHint := func(err, want error) {
				s.Helper()
				require.ErrorIs(s, err, want)
				require.ErrorContains(s, err, site)
				require.ErrorContains(s, err, "use that hold's Context()")
			}
			_, err := l.TryLock(outer.Context())
			requireHint(err, holdfast.ErrNotAcquired)
			requireHint(l.Do(outer.Context(), func(context.Context) error { return nil }, rlock.Wait(settle)), holdfast.ErrNotAcquired)
			ctx, cancel := context.WithTimeout(outer.Context(), settle)
			defer cancel()
			_, err = l.Lock(ctx)
			requireHint(err, context.DeadlineExceeded)
			s.unlock(inner)
			s.unlock(take(s, outer.Context(), l))
		})
	}
}

// A call that may be deadlocked is logged after one second, because it may never return an error.
func TestSelfDeadlockIsLogged(t *testing.T) {
	play(t, func(s scene) {
		log := &redistest.Diary{}
		l := s.Connect(holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil)))).Lock(lockName)
		outer := take(s, s.Ctx, l)
		inner, site := lockHere(s, outer.Context(), l)
		w := start(s, outer.Context(), l)
		time.Sleep(time.Second - 1)
		require.False(s, logged(log, "waiting for itself"))
		time.Sleep(2 * time.Nanosecond)
		require.True(s, logged(log, "level=WARN", "waiting for itself", site))
		s.unlock(inner)
		w.granted()
	})
}

// If all locks are taken in one helper, no line tells a nested call from another request. So the error has to.
func TestBusyErrorSaysThatThisProcessHoldsTheLock(t *testing.T) {
	const hint = "this process holds the lock: if this call is nested in that hold, it needs the hold's Context(); " +
		"the hold was taken at primitives/lock_reentry_test.go:"
	eachKind(t, func(s scene, k *trial) {
		require.NoError(s, k.ours.Do(s.Ctx, func(context.Context) error {
			for _, wait := range []time.Duration{0, 3 * time.Second} {
				require.ErrorContains(s, k.local.Do(s.Ctx, nothing, rlock.Wait(wait)), hint)
				err := k.theirs.Do(s.Ctx, nothing, rlock.Wait(wait))
				require.ErrorIs(s, err, holdfast.ErrNotAcquired)
				require.NotContains(s, err.Error(), "this process")
			}
			return nil
		}, rlock.Wait(3*time.Second)))
	})
}

func TestBusyErrorNamesTheLineOfAHoldThatItsOwnerHasLeft(t *testing.T) {
	play(t, func(s scene) {
		l, ctx := plainSide(s.Connect()), as(s, "forgetful")
		_, _, line, _ := runtime.Caller(0)
		s.must(l.Lock(ctx))
		s.must(l.Lock(ctx))
		require.NoError(s, l.Unlock(ctx))
		for _, wait := range []time.Duration{0, 50 * time.Millisecond} {
			require.ErrorContains(s, l.Do(as(s, "other"), nothing, rlock.Wait(wait)), fmt.Sprint("lock_reentry_test.go:", line+1))
		}
	})
}

func TestReaderBehindAWriterLearnsThatThisProcessReads(t *testing.T) {
	play(t, func(s scene) {
		l := s.Connect().RWLock(lockName).Read()
		h, writer := take(s, s.Ctx, l), start(s, s.Ctx, s.Connect().RWLock(lockName).Write())
		time.Sleep(time.Second)
		require.ErrorContains(s, l.Do(s.Ctx, nothing, rlock.Wait(3*time.Second)), "behind a waiting writer, which goes first; this process holds the lock")
		s.unlock(h)
		writer.granted()
	})
}
