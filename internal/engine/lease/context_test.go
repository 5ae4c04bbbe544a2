package lease

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// A caller that learns of a loss from Unlock or Extend may check a nested context before the goroutine that
// cancels it has run.
func TestContextNestedInALostHoldIsCanceledAtOnce(t *testing.T) {
	for name, errOf := range map[string]func(context.Context) error{"Err": context.Context.Err, "Cause": context.Cause} {
		t.Run(name, func(t *testing.T) {
			var lost error
			outer := NewContext(t.Context(), "Hold", "outer", nil, nil, func() error { return lost })
			middle := NewContext(outer, "Hold", "middle", nil, nil, func() error { return nil })
			userCtx, cancel := context.WithTimeout(context.WithValue(middle, t, "a user's"), time.Hour)
			defer cancel()
			inner := NewContext(userCtx, "Hold", "inner", nil, nil, func() error { return nil })
			require.NoError(t, errOf(inner))
			lost = errs.ErrLost
			require.Error(t, errOf(inner))
			require.ErrorIs(t, context.Cause(inner), errs.ErrLost)
		})
	}
}

// fakeHolder is a hold whose timer never fires, as in a process that has just been resumed.
type fakeHolder struct {
	end    time.Time
	checks *int
}

func (h *fakeHolder) ExpiresAt() time.Time { return h.end }
func (h *fakeHolder) HoldIDs() []uint64    { return nil }

func (h *fakeHolder) check() error {
	*h.checks++
	if time.Now().Before(h.end) {
		return nil
	}
	return errs.ErrLost
}

// nest returns the context of levels nested holds with a lease of an hour. It calls Err at each level, as Lock does.
func nest(t *testing.T, ctx context.Context, levels int, checks *int) context.Context {
	for range levels {
		h := &fakeHolder{time.Now().Add(time.Hour), checks}
		ctx = NewContext(owner.WithInner(ctx, owner.New()), "Hold", "nested", &owner.Scope{}, h, h.check)
		require.NoError(t, ctx.Err())
	}
	return ctx
}

func TestDeepContextNoticesAnExpiryAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const levels = 2000
		var checks int
		short := &fakeHolder{time.Now().Add(time.Second), &checks}
		middle := NewContext(nest(t, t.Context(), levels/2, &checks), "Hold", "short", nil, short, short.check)
		ctx, shielded := nest(t, middle, levels/2, &checks), nest(t, context.WithoutCancel(middle), 50, &checks)
		require.Less(t, checks, levels*(checkedLevels+2))

		short.end = short.end.Add(time.Second) // a renewal
		time.Sleep(2*time.Second - 1)
		require.NoError(t, ctx.Err())
		time.Sleep(time.Nanosecond)
		require.ErrorIs(t, context.Cause(ctx), errs.ErrLost)

		require.NoError(t, shielded.Err())
		checks = 0
		require.NoError(t, shielded.Err())
		require.Equal(t, checkedLevels, checks)
	})
}

// stackDepth is a context that reports how many calls lead to it.
type stackDepth struct{ context.Context }

func callers() int { return runtime.Callers(0, make([]uintptr, 1000)) }

func (c stackDepth) Deadline() (time.Time, bool) { return time.Unix(int64(callers()), 0), true }

func (c stackDepth) Value(key any) any {
	if key == "depth" {
		return callers()
	}
	return c.Context.Value(key)
}

func TestDeepContextSkipsTheEnclosingHolds(t *testing.T) {
	ctx := nest(t, stackDepth{t.Context()}, 500, new(int))
	require.Less(t, ctx.Value("depth"), 20)
	deadline, ok := ctx.Deadline()
	require.True(t, ok)
	require.Less(t, deadline.Unix(), int64(20))
}
