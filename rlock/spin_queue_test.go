package rlock_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// A spin lock and a plain lock of one name share their line, and so the ticket that a plain waiter leaves behind.
func TestSpinWaiterKeepsItsBackoffAfterAPlainWaiterHasLeft(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	ctx, srv := t.Context(), redistest.For(t)
	admin, rdb := srv.Client(t), srv.Client(t)
	var commands redistest.CommandCounter
	rdb.AddHook(&commands)
	client, err := holdfast.New(rdb)
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, admin.HSet(ctx, "name", "other:1", 1).Err())

	plainCtx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	plain := make(chan error, 1)
	go func() {
		_, err := client.Lock("name").Lock(plainCtx)
		plain <- err
	}()
	redistest.Eventually(t, func() bool {
		ticket := admin.HGet(ctx, sched.QueueKey("name")+":tickets", client.ID()).Val()
		return strings.HasSuffix(ticket, ",1,0,0") || plainCtx.Err() != nil
	}, "the plain waiter has subscribed, and made its last attempt")

	defer time.AfterFunc(300*time.Millisecond, cancel).Stop() // before its ticket must be refreshed for the spin waiter
	_, err = client.SpinLock("name", rlock.ConstantBackoff(time.Hour)).TryLock(ctx, rlock.Wait(1500*time.Millisecond))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.Error(t, <-plain)
	require.Less(t, commands.Count("eval", "evalsha"), int64(30))
}
