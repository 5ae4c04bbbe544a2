//go:build verify

package envoy

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Neither the lease nor the poll interval ends, so the waiter is served only if it knows that it gets no notification.
func TestWaiterPolls(t *testing.T) {
	t.Parallel()
	d, ctx := deploy(t), t.Context()
	holder, _ := d.open(t)
	h, err := holder.Lock("shipping").Lock(ctx, holdfast.Lease(redistest.Never))
	require.NoError(t, err)
	c, log := d.open(t, holdfast.WithPollFallback(redistest.Never))
	waiter := async(func() error { return c.Lock("shipping").Do(ctx, nothing) })
	redistest.Eventually(t, func() bool { return strings.Contains(log.String(), "SUBSCRIBE was refused") }, "the refusal is logged")
	require.NoError(t, h.Unlock(ctx))
	require.NoError(t, redistest.Receive(t, waiter, "the waiter is served"))
	require.NotContains(t, log.String(), "connection lost")
}

func TestDiagnoseAdvisesNeitherAClusterURLNorChannels(t *testing.T) {
	t.Parallel()
	c, _ := deploy(t).open(t)
	requireOnlyNoPubSub(t, c.Ping(t.Context()))
	checks, err := c.Diagnose(t.Context())
	require.NoError(t, err)
	byName := make(map[holdfast.CheckName]holdfast.Check)
	for _, check := range checks {
		byName[check.Name] = check
	}
	require.Equal(t, holdfast.CheckOK, byName["topology"].Status)
	require.Contains(t, byName["pubsub"].Advice, "support pub/sub")
}

func requireOnlyNoPubSub(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, holdfast.ErrNoPubSub)
	require.NotErrorIs(t, err, holdfast.ErrUnavailable)
}
