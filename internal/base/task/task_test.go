package task

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// op records whether a function finished, and whether its result was abandoned.
type op struct{ done, abandoned bool }

func (o *op) run(g *Group, detach <-chan struct{}, stuck <-chan struct{}) bool {
	_, ok := RunDetachable(g, detach, func() bool {
		<-stuck
		o.done = true
		return true
	}, func(bool) { o.abandoned = true })
	return ok
}

func TestDetachedFunctionFinishesInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		detach, stuck := make(chan struct{}), make(chan struct{})
		time.AfterFunc(time.Second, func() { close(detach) })
		var first, second op
		require.False(t, first.run(g, detach, stuck))
		synctest.Wait()
		require.Equal(t, op{}, first, "it isn't done yet")
		close(stuck)
		synctest.Wait()
		require.Equal(t, op{done: true, abandoned: true}, first)

		require.True(t, second.run(g, nil, stuck))
		synctest.Wait()
		require.Equal(t, op{done: true}, second, "its caller has the result")
		g.Stop()
		g.Wait()
	})
}

// Stop unblocks callers. Wait blocks until the last goroutine has returned.
func TestStopAndWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		stuck := make(chan struct{})
		var o, late op
		finished := make(chan bool)
		go func() { finished <- o.run(g, nil, stuck) }()
		synctest.Wait()
		g.Stop()
		require.False(t, <-finished)
		require.False(t, g.WaitFor(t.Context(), time.Second), "o is stuck")
		close(stuck)
		g.Wait()
		require.True(t, o.abandoned)
		require.False(t, g.Go(func() { t.Error("ran after Stop") }))
		require.True(t, late.run(g, nil, stuck), "on the caller's own goroutine")
		require.Equal(t, op{done: true}, late)
	})
}
