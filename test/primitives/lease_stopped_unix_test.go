//go:build unix

package primitives

import (
	"fmt"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A process that was stopped for longer than its lease sees the loss the first time it checks its context.
func TestProcessStoppedForLongerThanItsLease(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	other := connect(t)
	for i := range 3 {
		name := t.Name() + strconv.Itoa(i)
		p := startChild(t, "holder", redistest.For(t).Addr(), name)
		require.Equal(t, "held", p.line(t))
		require.NoError(t, p.Cmd.Process.Signal(syscall.SIGSTOP))
		h, err := other.Lock(name).TryLock(t.Context(), holdfast.Wait(redistest.Hang))
		require.NoError(t, err, "the lease of a stopped process expires")
		taken := time.Now()
		require.NoError(t, p.Cmd.Process.Signal(syscall.SIGCONT))

		var live int64
		var lost, refused bool
		_, err = fmt.Sscan(p.line(t), &live, &lost, &refused)
		require.NoError(t, err)
		require.Less(t, live, taken.UnixNano(), "the context was live while another had the lock")
		require.True(t, lost, "the cause is a loss")
		require.True(t, refused, "the unlock is refused")
		require.NoError(t, h.Unlock(t.Context()), "the other's hold is untouched")
	}
}
