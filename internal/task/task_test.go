package task

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// op is something to do whose result tells that it was done, or that nobody waited for that.
type op struct{ done, abandoned bool }

func (o *op) leave(g *Group, leave <-chan struct{}, stuck <-chan struct{}) bool {
	_, ok := RunDetachable(g, leave, func() bool {
		<-stuck
		o.done = true
		return true
	}, func(bool) { o.abandoned = true })
	return ok
}

func TestCallerLeavesAndTheRestGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		leave, stuck := make(chan struct{}), make(chan struct{})
		time.AfterFunc(time.Second, func() { close(leave) })
		var first, second op
		require.False(t, first.leave(g, leave, stuck))
		synctest.Wait()
		require.Equal(t, op{}, first, "it isn't done yet")
		close(stuck)
		synctest.Wait()
		require.Equal(t, op{done: true, abandoned: true}, first)

		require.True(t, second.leave(g, nil, stuck))
		synctest.Wait()
		require.Equal(t, op{done: true}, second, "its caller has the result")
		g.Stop()
		g.Wait()
	})
}

// Stop lets callers go; Wait returns when the last goroutine is gone.
func TestStopAndWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		stuck := make(chan struct{})
		var o, late op
		stayed := make(chan bool)
		go func() { stayed <- o.leave(g, nil, stuck) }()
		synctest.Wait()
		g.Stop()
		require.False(t, <-stayed)
		require.False(t, g.WaitFor(time.Second), "o is stuck")
		close(stuck)
		g.Wait()
		require.True(t, o.abandoned)
		require.False(t, g.Go(func() { t.Error("ran after Stop") }))
		require.True(t, late.leave(g, nil, stuck), "on the caller's own goroutine")
		require.Equal(t, op{done: true}, late)
	})
}
