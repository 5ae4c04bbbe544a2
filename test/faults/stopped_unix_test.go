//go:build unix

package faults

import (
	"strconv"
	"sync"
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
	var wg sync.WaitGroup
	for i := range 3 {
		name := t.Name() + strconv.Itoa(i)
		p := startChild(t, "holder", redistest.For(t).Addr(), name)
		require.Equal(t, "held", p.line(t))
		require.NoError(t, p.Cmd.Process.Signal(syscall.SIGSTOP))
		wg.Go(func() {
			l := other.Lock(name)
			h, err := l.TryLock(t.Context(), holdfast.Wait(redistest.Hang))
			if err != nil {
				t.Error("the lease of a stopped process doesn't expire:", err)
				return
			}
			time.Sleep(stopped) // real time: the process detects the stop by the jump of its clock
			if err := p.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
				t.Error(err)
			}
			for _, what := range []string{"the first check of the context", "the unlock"} {
				if !p.Lines.Scan() || p.Lines.Text() != "true true" {
					t.Errorf("%s printed %q", what, p.Lines.Text())
				}
			}
			if err := h.Unlock(t.Context()); err != nil {
				t.Error("the other's hold was touched:", err)
			}
		})
	}
	wg.Wait()
}
