package holdfasttest

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestSharedClientPassesALeakCheck(t *testing.T) {
	server := NewServer(t)
	holder, waiter := server.Client(clienttest.Options()...), server.Client(clienttest.Options()...)
	options := LeakOptions()

	h, err := holder.Lock("a").Lock(t.Context())
	require.NoError(t, err)
	got := make(chan error, 1)
	go func() { got <- waiter.Lock("a").Do(t.Context(), context.Cause) }()
	awaitSubscriber(t, server)
	require.NoError(t, h.Unlock(t.Context()))
	require.NoError(t, redistest.Receive(t, got, "the waiter is woken"))

	redistest.Eventually(t, func() bool { return goleak.Find(options...) == nil }, "the goroutines of the clients exit")
}

// A leak check waits only briefly, so the pub/sub connection must close as soon as it has no channel.
func TestIdleClientClosesItsPubSubConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := NewServer(t)
		_, err := server.Client().Lock("a").Lock(t.Context())
		require.NoError(t, err)
		var whileWaiting atomic.Int64
		time.AfterFunc(25*time.Millisecond, func() { whileWaiting.Store(int64(server.mini.CurrentConnectionCount())) })
		_, err = server.Client().Lock("a").TryLock(t.Context(), holdfast.Wait(50*time.Millisecond))
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)

		synctest.Sleep(sched.Linger + time.Millisecond)
		require.EqualValues(t, whileWaiting.Load()-1, server.mini.CurrentConnectionCount())
	})
}
