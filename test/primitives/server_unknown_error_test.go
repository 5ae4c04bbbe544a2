package primitives

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A proxy between client and server may reply with its own error, whether or not the command has run. No hold is
// lost.
func TestUnknownErrorReplyLosesNothing(t *testing.T) {
	t.Parallel()
	const text = "ERR internal error"
	for what, do := range map[string]faultproxy.Action{
		"has run": faultproxy.Misreport(text),
		"has not": faultproxy.Refusal(text),
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			srv := redistest.Start(t)
			p, c := connectVia(t, srv, withoutRetries)
			ctx, direct := t.Context(), srv.Client(t)
			once := func(call func() error) {
				t.Helper()
				f := p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: do})
				defer f.Remove()
				require.NoError(t, call())
				require.Equal(t, 1, f.Hits())
			}

			var h *holdfast.Hold
			once(func() (err error) { h, err = c.Lock("lock").TryLock(ctx); return err })
			once(func() error { return h.Unlock(ctx) })
			requireNoKeys(t, direct, "lock")

			s := c.Semaphore("permits")
			_, err := s.TrySetPermits(ctx, 3)
			require.NoError(t, err)
			once(func() error { return s.TryAcquire(ctx, 2) })
			require.Equal(t, "1", direct.Get(ctx, "permits").Val())
			once(func() error { return s.Release(ctx, 2) })
			require.Equal(t, "3", direct.Get(ctx, "permits").Val())
		})
	}
}
