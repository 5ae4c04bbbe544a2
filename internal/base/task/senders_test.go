package task

import (
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// idleSenders returns how many goroutines wait for work, once all are blocked.
func idleSenders(g *Group) int {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.senders.idle)
}

// sendBlocked starts n functions that run until the result is called.
func sendBlocked(t *testing.T, g *Group, n int) (end func()) {
	proceed := make(chan struct{})
	for range n {
		require.True(t, g.Send(func() { <-proceed }))
	}
	return func() { close(proceed) }
}

// A bubble fails if a goroutine is left in it, so these tests also check that idle goroutines end.
func TestSendersWaitForWorkOnlyWhileAnotherIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		endLong := sendBlocked(t, g, 1)
		sendBlocked(t, g, 3)()
		require.Equal(t, 3, idleSenders(g))
		end := sendBlocked(t, g, 2)
		require.Equal(t, 1, idleSenders(g), "two are reused")
		end()
		endLong()
		require.Zero(t, idleSenders(g))
		g.Wait()
	})
}

func TestIdleSendersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		defer sendBlocked(t, g, 1)()
		sendBlocked(t, g, 3*maxIdleSenders)()
		require.Equal(t, maxIdleSenders, idleSenders(g))
	})
}

func TestStopEndsIdleSendersBesideOneThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		defer sendBlocked(t, g, 1)()
		endLater := sendBlocked(t, g, 1)
		sendBlocked(t, g, 3)()
		require.Equal(t, 3, idleSenders(g))
		g.Stop()
		endLater()
		require.Zero(t, idleSenders(g))
		require.False(t, g.Send(func() { t.Error("it ran") }))
	})
}

func TestSenderThatCallsGoexitIsNoLongerBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		end := sendBlocked(t, g, 2)
		require.True(t, g.Send(runtime.Goexit))
		end()
		require.Zero(t, idleSenders(g))
		g.Wait()
	})
}
