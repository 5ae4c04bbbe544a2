package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
)

const (
	// turnTime is how long each grant keeps the other clients of a Crowd waiting.
	turnTime = 30 * time.Millisecond
	// turnLease frees a name whose release is lost in a failover.
	turnLease = 2 * time.Second
)

// turnsOf returns, for each primitive whose clients queue, a call that waits for one turn at a name in the slot of tag.
// The plain semaphore is missing because a failover can lose its permits for good.
func turnsOf(c *holdfast.Client, tag string) map[string]func(context.Context) error {
	prefix, lease := "{"+tag+"}:crowd:", holdfast.Lease(turnLease)
	work := func(context.Context) error {
		time.Sleep(turnTime) // real time: the work of a holder
		return nil
	}
	permits := c.ExpirableSemaphore(prefix + "permits").WithLimit(1)
	limiter := c.RateLimiter(prefix+"limiter", rlimiter.Default(rlimiter.Overall, 1, turnTime))
	quota := c.Quota(prefix+"quota", rquota.Rate("rate", 1, turnTime))
	return map[string]func(context.Context) error{
		"lock":      func(ctx context.Context) error { return c.Lock(prefix+"lock").Do(ctx, work, lease) },
		"fenced":    func(ctx context.Context) error { return c.FencedLock(prefix+"fenced").Do(ctx, work, lease) },
		"fair":      func(ctx context.Context) error { return c.FairLock(prefix+"fair").Do(ctx, work, lease) },
		"write":     func(ctx context.Context) error { return c.RWLock(prefix+"write").Write().Do(ctx, work, lease) },
		"semaphore": func(ctx context.Context) error { return permits.Do(ctx, work, lease) },
		"limiter":   func(ctx context.Context) error { return limiter.Acquire(ctx, 1) },
		"quota": func(ctx context.Context) error {
			_, err := quota.Acquire(ctx, rquota.Cost("rate", 1))
			return err
		},
	}
}

// Crowd is several clients that keep one name of each primitive busy. The names are never left free, so a client that
// the queue passes over isn't saved by its polls. That takes at least three clients.
type Crowd struct {
	turns map[string]*atomic.Int64 // by client and primitive
}

// StartCrowd starts a Crowd on names in the slot of tag, and returns once every client has been served. The crowd
// runs until the test ends.
func StartCrowd(t testing.TB, tag string, clients ...*holdfast.Client) *Crowd {
	t.Helper()
	ctx := t.Context()
	var callers sync.WaitGroup
	crowd := &Crowd{turns: make(map[string]*atomic.Int64)}
	t.Cleanup(callers.Wait)
	for i, c := range clients {
		for kind, turn := range turnsOf(c, tag) {
			who, served := fmt.Sprintf("client %d (%s)", i, kind), new(atomic.Int64)
			crowd.turns[who] = served
			callers.Go(func() {
				for ctx.Err() == nil {
					if err := turn(ctx); err == nil {
						served.Add(1)
					} else if ctx.Err() == nil && !isOfAnOutage(err) {
						t.Errorf("%s: %v", who, err)
						return
					}
				}
			})
		}
	}
	crowd.RequireServed(t)
	return crowd
}

// Crowd is StartCrowd with four new clients.
func (p Place) Crowd(t testing.TB, tag string) *Crowd {
	t.Helper()
	clients := make([]*holdfast.Client, 4)
	for i := range clients {
		clients[i] = p.Connect(t, holdfast.WithPollFallback(time.Second))
	}
	return StartCrowd(t, tag, clients...)
}

// isOfAnOutage reports whether a failover or a stalled machine explains an error.
func isOfAnOutage(err error) bool {
	expected := []error{holdfast.ErrUnavailable, holdfast.ErrUncertain, holdfast.ErrLost, holdfast.ErrNotHeld}
	return slices.ContainsFunc(expected, func(target error) bool { return errors.Is(err, target) })
}

// RequireServed waits until every client has had several more turns at every name.
func (c *Crowd) RequireServed(t testing.TB) {
	t.Helper()
	const more = 3 // the first may have been granted before this call
	targets := make(map[string]int64)
	for who, served := range c.turns {
		targets[who] = served.Load() + more
	}
	for who, served := range c.turns {
		redistest.Eventually(t, func() bool { return served.Load() >= targets[who] }, "%s starves", who)
	}
}

// RequireNoShardChannels waits until no client listens at a cluster node that has become a replica. The master wouldn't
// count such a subscriber.
func RequireNoShardChannels(t testing.TB, replica *topology.Node) {
	t.Helper()
	redistest.Eventually(t, func() bool {
		channels, err := replica.Admin().PubSubShardChannels(t.Context(), "*").Result()
		require.NoError(t, err)
		return len(channels) == 0
	}, "clients stay subscribed at the former master")
}
