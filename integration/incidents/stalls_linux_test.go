//go:build verify

package incidents

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// With TLS, a client of Open waits 5 s for a reply. These tests check that this delays nothing else. Their control is a client
// with the read timeout that Open has without TLS.

const (
	impatient = "&read_timeout=1500ms"
	// aboutAsEarly is by how much a call may end later than that of the control.
	aboutAsEarly = 200 * time.Millisecond
)

// open returns a client of Open whose URL has further parameters.
func (d *deployment) open(t *testing.T, parameters string, opts ...holdfast.Option) *holdfast.Client {
	c, err := holdfast.Open(d.url()+parameters, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	return c
}

func errOf[T any](_ T, err error) error { return err }

// A caller has a client, a hold, and a name that is free.
type caller struct {
	*holdfast.Client
	hold *holdfast.Hold
	name string

	took time.Duration
	err  error
}

var stalledCalls = map[string]func(context.Context, *caller) error{
	"TryLock": func(ctx context.Context, c *caller) error { return errOf(c.Lock(c.name).TryLock(ctx)) },
	"Wait": func(ctx context.Context, c *caller) error {
		return errOf(c.Lock(c.name).TryLock(ctx, holdfast.Wait(2500*time.Millisecond)))
	},
	"reader": func(ctx context.Context, c *caller) error {
		return errOf(c.RWLock(c.name).Read().TryLock(ctx, holdfast.Wait(2500*time.Millisecond)))
	},
	"multi lock": func(ctx context.Context, c *caller) error {
		return errOf(c.MultiLock(c.Lock(c.name), c.Lock(c.name+"b")).TryLock(ctx, holdfast.Wait(2500*time.Millisecond)))
	},
	"Unlock":      func(ctx context.Context, c *caller) error { return c.hold.Unlock(ctx) },
	"Extend":      func(ctx context.Context, c *caller) error { return c.hold.Extend(ctx, time.Minute) },
	"ForceUnlock": func(ctx context.Context, c *caller) error { return errOf(c.Lock(c.name).ForceUnlock(ctx)) },
	"IsLocked":    func(ctx context.Context, c *caller) error { return errOf(c.Lock(c.name).IsLocked(ctx)) },
	"TryAcquire":  func(ctx context.Context, c *caller) error { return c.Semaphore(c.name).TryAcquire(ctx, 1) },
	"TryAcquire with Wait": func(ctx context.Context, c *caller) error {
		return c.Semaphore(c.name).TryAcquire(ctx, 1, holdfast.Wait(2500*time.Millisecond))
	},
	"TrySetPermits": func(ctx context.Context, c *caller) error { return errOf(c.Semaphore(c.name).TrySetPermits(ctx, 1)) },
	"Inspect":       func(ctx context.Context, c *caller) error { return errOf(c.Inspect(ctx, c.name)) },
	"Ping":          func(ctx context.Context, c *caller) error { return c.Ping(ctx) },
	"Shutdown": func(ctx context.Context, c *caller) error {
		_ = c.hold.Unlock(task.CanceledContext) // it goes on in the background, and Shutdown waits for it
		return c.Shutdown(ctx)
	},
}

func TestCallersDontWaitForAStalledConnection(t *testing.T) {
	for _, deadline := range []time.Duration{2 * time.Second, time.Minute} {
		t.Run(deadline.String(), func(t *testing.T) {
			d := deploy(t, topology.Single, withTLS, 0)
			callers := make(map[string][]*caller)
			for what := range stalledCalls {
				for _, parameters := range []string{"", impatient} {
					c := &caller{Client: d.open(t, parameters), name: what + parameters}
					var err error
					c.hold, err = c.Lock(c.name + ":held").Lock(t.Context())
					require.NoError(t, err)
					callers[what] = append(callers[what], c)
				}
			}
			require.NoError(t, d.primary.Pause())
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			var calls sync.WaitGroup
			for what, pair := range callers {
				for _, c := range pair {
					calls.Go(func() {
						start := time.Now()
						c.err = stalledCalls[what](ctx, c)
						c.took = time.Since(start)
					})
				}
			}
			calls.Wait()
			require.NoError(t, d.primary.Resume())

			for what, pair := range callers {
				got, want := pair[0], pair[1]
				assert.Error(t, got.err, what)
				assert.LessOrEqual(t, got.took, want.took+aboutAsEarly, what)
				for _, class := range []error{holdfast.ErrUnavailable, holdfast.ErrUncertain, holdfast.ErrNotAcquired, context.DeadlineExceeded} {
					assert.Equal(t, errors.Is(want.err, class), errors.Is(got.err, class), "%s: %v; control: %v", what, got.err, want.err)
				}
			}
		})
	}
}

// The calls have had a busy reply before the stall.
func TestStallIsNotReportedAsBusy(t *testing.T) {
	d := deploy(t, topology.Single, withTLS, 0)
	require.NoError(t, errOf(d.open(t, "").Lock("Wait").Lock(holdfast.WithOwner(t.Context()))))
	var calls sync.WaitGroup
	for _, what := range []string{"Wait", "TryAcquire with Wait"} {
		c := &caller{Client: d.open(t, "", holdfast.WithPollFallback(100*time.Millisecond)), name: what}
		calls.Go(func() {
			err := stalledCalls[what](t.Context(), c)
			assert.ErrorIs(t, err, holdfast.ErrUnavailable, what)
			assert.NotErrorIs(t, err, holdfast.ErrNotAcquired, what)
		})
	}
	time.Sleep(500 * time.Millisecond)
	freeze(t, d, 4*time.Second)
	calls.Wait()
}

func TestCallSucceedsWithManyDeadIdleConnections(t *testing.T) {
	for _, what := range []string{"IsLocked", "Inspect", "TryLock", "Unlock", "Extend", "TrySetPermits"} {
		t.Run(what, func(t *testing.T) {
			d := deploy(t, topology.Single, withTLS, 0)
			var callers []*caller
			for _, parameters := range []string{"", impatient} {
				// A report of the hold would find the dead connections at a time of its own.
				c := &caller{Client: d.open(t, parameters, holdfast.WithoutReports()), name: "n" + parameters}
				d.openConnections(t, c.Client, 5) // one of them is in the other pool
				var err error
				c.hold, err = c.Lock(c.name + ":held").Lock(t.Context())
				require.NoError(t, err)
				callers = append(callers, c)
			}
			incidents["dropped"](t, d)
			for _, c := range callers {
				start := time.Now()
				require.NoError(t, stalledCalls[what](t.Context(), c))
				c.took = time.Since(start)
			}
			t.Logf("%v; control: %v", callers[0].took, callers[1].took)
			assert.LessOrEqual(t, callers[0].took, callers[1].took+aboutAsEarly)
		})
	}
}

// openConnections makes bursts of calls until c has opened at least n connections.
func (d *deployment) openConnections(t *testing.T, c *holdfast.Client, n int) {
	before := connectionsReceived(t, d.primary.Admin())
	redistest.Eventually(t, func() bool {
		var burst sync.WaitGroup
		for i := range 500 {
			burst.Go(func() { assert.NoError(t, holdFor(c.Lock(fmt.Sprint(tag, "burst", i)), 0)(t.Context())) })
		}
		burst.Wait()
		return connectionsReceived(t, d.primary.Admin())-before >= n
	}, "the client has its connections")
}

// Calls occupy the connections to the frozen primary, and the first renewal is due just after it has frozen. A limited
// pool gets the longer timeout only with the default lease. The cases don't run in parallel, because the handshakes of one
// failover occupy two cores.
func TestHoldsSurviveTheFailoverOfAFrozenPrimary(t *testing.T) {
	const (
		each      = 8
		downAfter = time.Second
		// shortestLease is the first whole second whose two thirds cover a failover under Sentinel.
		shortestLease = ((downAfter+sentinelFailover+tlsReconnect+replicaPause)*3/2 + time.Second - 1) / time.Second * time.Second
	)
	for name, tt := range map[string]struct {
		kind  topology.Kind
		lease time.Duration
		opts  []holdfast.Option
	}{
		// A client that waits for no replica has no replicaPause. This lease is shorter than the manual's sum would need.
		"sentinel/9s without replicas": {topology.Sentinel, 9 * time.Second, []holdfast.Option{holdfast.WithoutReplicas()}},
		"sentinel/15s":                 {topology.Sentinel, shortestLease, nil},
		"sentinel/30s":                 {topology.Sentinel, 30 * time.Second, nil},
		// With 9 s, any client loses holds that happens to ask the frozen node for the slot map.
		"cluster/15s": {topology.Cluster, 15 * time.Second, nil},
		"cluster/30s": {topology.Cluster, 30 * time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			d := deploy(t, tt.kind, withTLS, downAfter)
			opts := append([]holdfast.Option{holdfast.WithLease(tt.lease)}, tt.opts...)
			pools := []string{"", "&max_active_conns=2"}
			var clients []*client
			for i := range each {
				for _, pool := range pools {
					for _, parameters := range []string{pool, pool + impatient} {
						c := &client{setup: opened + setup(parameters), name: fmt.Sprint(tag, parameters, i)}
						c.useHoldfast(t, d.open(t, parameters, opts...))
						clients = append(clients, c)
					}
				}
			}
			seen := watch(t, clients, 200*time.Millisecond, tt.lease*7/6, func() {
				time.Sleep(tt.lease / 4)
				incidents["hung"](t, d)
			})
			for _, pool := range pools {
				got, want := seen[opened+setup(pool)], seen[opened+setup(pool+impatient)]
				t.Logf("Open%s: %v; control: %v", pool, got, want)
				assert.Empty(t, got.lost, pool)
			}
		})
	}
}
