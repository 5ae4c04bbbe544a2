package rrwlock_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A dead reader expires with its lease, however long others keep reading.
func TestCrashedReaderExpiresWithItsLease(t *testing.T) {
	t.Parallel()
	dead, live := clienttest.Connect(t), clienttest.Connect(t)
	rw, rdb := live.RWLock(t.Name()), redistest.For(t).Client(t)
	crashed := mustLock(t, dead.RWLock(t.Name()).Read(), as(t, "crashed"))
	h := mustLock(t, rw.Read(), as(t, "live"))
	require.NoError(t, dead.Close()) // held locks are left to expire
	key := "{" + t.Name() + "}:" + crashed.Owner() + ":rwlock_timeout:1"
	require.EqualValues(t, 1, rdb.Del(t.Context(), key).Val(), "its own lease ends")
	requireBusy(t, clienttest.Connect(t).RWLock(t.Name()).Write(), as(t, "w"))
	require.NoError(t, h.Context().Err())
	unlock(t, h)
	unlock(t, mustLock(t, clienttest.Connect(t).RWLock(t.Name()).Write(), as(t, "w"))) // at once
	nothingLeft(t, rdb, t.Name())
}

// Shutdown waits for both modes, and waiters leave no tickets.
func TestShutdownAwaitsBothModes(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	other := clienttest.Connect(t)
	rw := c.RWLock(t.Name())
	written, read := mustLock(t, rw.Write(), as(t, "a")), mustLock(t, rw.Read(), as(t, "a"))
	w, r := locking(as(t, "b"), rw.Write()), locking(as(t, "c"), rw.Read())
	waiting(t, rdb, t.Name(), "writers", 1)
	waiting(t, rdb, t.Name(), "readers", 1)
	after := locking(as(t, "d"), other.RWLock(t.Name()).Write())
	shutdown := make(chan error, 1)
	go func() { shutdown <- c.Shutdown(t.Context()) }()
	require.ErrorIs(t, (<-w).err, holdfast.ErrClosed)
	require.ErrorIs(t, (<-r).err, holdfast.ErrClosed)
	unlock(t, written)
	unlock(t, read)
	require.NoError(t, redistest.Receive(t, shutdown, "Shutdown returns"))
	unlock(t, awaitHold(t, after, "it was all released"))
	nothingLeft(t, rdb, t.Name())
}
