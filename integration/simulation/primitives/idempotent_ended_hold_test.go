package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

func TestSuccessIsStoredAfterItsHoldHasEnded(t *testing.T) {
	playEach(t, 1, map[string]func(scene, *holdfast.Client){
		"ForceUnlock": func(s scene, _ *holdfast.Client) { must(s.Connect().Lock("payment").ForceUnlock(s.Ctx)) },
		"AtMost":      func(scene, *holdfast.Client) {},
		"an empty restart": func(s scene, c *holdfast.Client) {
			s.Servers[0].Run([]string{"FLUSHALL"})
			s.Servers[0].Restart()
			s.Link(c).Cut(false)
		},
		"an outage that has ended": func(s scene, c *holdfast.Client) {
			s.disconnect(c)
			time.Sleep(lease + time.Second)
			s.Link(c).Refuse(false)
		},
		"an outage that goes on": func(s scene, c *holdfast.Client) { s.disconnect(c) },
	}, func(s scene, mishap func(scene, *holdfast.Client)) {
		c, charges := s.client("app"), 0
		charge := func(ctx context.Context) ([]byte, error) {
			if charges++; charges == 1 {
				mishap(s, c)
				require.ErrorIs(s, s.ended(ctx), holdfast.ErrLost)
			}
			return []byte("paid"), nil
		}
		result, err := c.Idempotent(s.Ctx, "payment", time.Hour, charge, holdfast.AtMost(2*lease))
		require.NoError(s, err)
		require.Equal(s, holdfast.Result{Value: []byte("paid")}, result)
		s.Link(c).Refuse(false)
		time.Sleep(time.Second)
		require.Equal(s, holdfast.Result{Value: []byte("paid"), Replayed: true}, must(s.Connect().Idempotent(s.Ctx, "payment", time.Hour, charge)))
		require.Equal(s, 1, charges)
		require.Empty(s, s.logged("has run twice"))
	})
}

// An error would make the caller return the message to its queue, and nothing would keep it from running again.
func TestSuccessAfterCloseIsReturnedAndLogged(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		result, err := c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte("paid"), c.Close() })
		require.NoError(s, err)
		require.Equal(s, "paid", string(result.Value))
		require.Len(s, s.logged("may not be stored"), 1)
	})
}

// The grant of the retry has the lock in Redis throughout its pause.
func TestRetryThatWaitsForARestartGetsTheEarlierSuccess(t *testing.T) {
	play(t, func(s scene) {
		first, retrying := s.client("first"), s.client("retrying")
		require.NoError(s, retrying.Lock("before").Do(s.Ctx, nothing))
		must(first.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) {
			s.disconnect(first)
			return []byte("first"), nil
		}))
		s.restart(lease+time.Second, s.loseAll, retrying)
		time.AfterFunc(settle, func() { s.Link(first).Refuse(false) })
		result := must(retrying.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte("second"), nil }))
		require.Equal(s, holdfast.Result{Value: []byte("first"), Replayed: true}, result)
	})
}
