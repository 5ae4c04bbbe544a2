package primitives

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

const (
	limiterPoll = poll * 4 / 5
	// name is the name of a test's primitive.
	name = "n"
	// connecting is how many round trips a new connection takes before its first command.
	connecting = 2
)

// playPermits runs a parallel test in a bubble.
func playPermits(t *testing.T, test func(s scene)) {
	t.Helper()
	play(t, func(s scene) {
		s.Ctx = s.timeout(5 * time.Minute) // a waiter that hangs would poll for a day
		test(s)
	})
}

// eachPermitKind runs test in a bubble for each kind.
func eachPermitKind(t *testing.T, kinds []permittest.Kind, test func(s scene, k permittest.Kind)) {
	t.Helper()
	t.Parallel()
	for _, k := range kinds {
		t.Run(k.Name, func(t *testing.T) { playPermits(t, func(s scene) { test(s, k) }) })
	}
}

// blocked starts a call, and requires that it still blocks once it has settled.
func blocked(ctx context.Context, s scene, call permittest.Call) <-chan error {
	s.Helper()
	done := permittest.Start(ctx, call)
	time.Sleep(settle)
	require.Empty(s, done, "the call doesn't block")
	return done
}

// number returns the result of a query, which must succeed.
func number(s scene, query func(context.Context) (int64, error)) int {
	s.Helper()
	n, err := query(s.Ctx)
	require.NoError(s, err)
	return int(n)
}

// records returns the keys of the clients' command records.
func records(s scene) []string {
	return slices.DeleteFunc(s.Servers[0].DB().Keys(), func(key string) bool { return !strings.Contains(key, "last:") })
}

func onePermit(c *holdfast.Client) *rsemaphore.Expirable {
	return c.ExpirableSemaphore("a").WithLimit(1)
}
