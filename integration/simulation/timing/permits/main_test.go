// Package permits tests latches, rate limiters, semaphores and quotas in fake time.
package permits

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
)

// The defaults of a client.
const (
	lease          = 30 * time.Second
	margin         = lease / 100
	renewal        = lease / 3
	poll           = 5 * time.Second
	limiterPoll    = poll * 4 / 5
	commandTimeout = 3 * time.Second
)

const (
	// name is the name of a test's primitive.
	name = "n"
	// settle is enough for callers to begin waiting, and far below any timer of a client.
	settle = 200 * time.Millisecond
	// connecting is how many round trips a new connection takes before its first command.
	connecting = 2
)

var scripts = faultproxy.Cmd("evalsha", "eval")

func TestMain(m *testing.M) { bubble.Main(m) }

// play runs a parallel test in a bubble.
func play(t *testing.T, test func(s *bubble.Scene)) {
	t.Helper()
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		s.Ctx = within(s, 5*time.Minute) // a waiter that hangs would poll for a day
		test(s)
	})
}

// each runs test in a bubble for each kind.
func each(t *testing.T, kinds []permittest.Kind, test func(s *bubble.Scene, k permittest.Kind)) {
	t.Helper()
	t.Parallel()
	for _, k := range kinds {
		t.Run(k.Name, func(t *testing.T) { play(t, func(s *bubble.Scene) { test(s, k) }) })
	}
}

// blocked starts a call, and requires that it still blocks once it has settled.
func blocked(ctx context.Context, s *bubble.Scene, call permittest.Call) <-chan error {
	s.Helper()
	done := permittest.Start(ctx, call)
	time.Sleep(settle)
	require.Empty(s, done, "the call doesn't block")
	return done
}

// within returns a context that ends after d.
func within(s *bubble.Scene, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.Ctx, d)
	s.Cleanup(cancel)
	return ctx
}

// number returns the result of a query, which must succeed.
func number(s *bubble.Scene, query func(context.Context) (int64, error)) int {
	s.Helper()
	n, err := query(s.Ctx)
	require.NoError(s, err)
	return int(n)
}

// records returns the keys of the clients' command records.
func records(s *bubble.Scene) []string {
	return slices.DeleteFunc(s.Servers[0].DB().Keys(), func(key string) bool { return !strings.Contains(key, "last:") })
}
