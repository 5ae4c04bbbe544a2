package primitives

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// A plain lock only ever uses one key, so no second key has to be in its slot or in a user's ACL permissions.
func TestPlainLockIsOneKey(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		p.Add(faultproxy.Rule{Match: func(cmd []string) bool {
			return anyScript(cmd) && assert.Equal(s, []string{"1", "n"}, cmd[2:4])
		}, Times: math.MaxInt})
		l := c.Lock("n")
		h := s.must(l.Lock(s.Ctx))
		time.Sleep(renewal + bubble.Moment)
		s.unlock(s.must(l.Lock(h.Context(), holdfast.Lease(time.Minute))))
		require.NoError(s, h.Extend(s.Ctx, time.Minute))
		handle, err := h.Detach()
		require.NoError(s, err)
		s.unlock(s.must(c.Resume(s.Ctx, handle)))
		s.must(l.Lock(s.Ctx))
		require.NoError(s, bubble.ErrOf(l.ForceUnlock(s.Ctx)))
	})
}
