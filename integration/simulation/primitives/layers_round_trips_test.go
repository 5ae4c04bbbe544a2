package primitives

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// transferOf is the transfer of examples/layers.
func transferOf(c *holdfast.Client, work layer) layer {
	from, to := c.FencedLock("account:17"), c.FencedLock("account:42")
	book := func(ctx context.Context) error {
		if err := from.Do(ctx, work); err != nil {
			return err
		}
		return to.Do(ctx, work)
	}
	return func(ctx context.Context) error {
		return c.ExpirableSemaphore("transfers").WithLimit(20).Do(ctx, inside(book, c.RWLock("books").Read(), c.MultiLock(from, to)))
	}
}

// The round trips are those that the caller waits for, including the release, without contention and on open connections.
func TestRoundTripsOfLayeredCode(t *testing.T) {
	type row struct {
		roundTrips int
		replicas   bool
		call       func(c *holdfast.Client, work layer) layer
	}
	twice := func(l holdfast.Locker, work layer) layer { return inside(work, l, l) }
	rows := map[string]row{
		"a lock, and a re-entry":       {2, false, func(c *holdfast.Client, work layer) layer { return twice(c.Lock("n"), work) }},
		"the same with a replica":      {3, true, func(c *holdfast.Client, work layer) layer { return twice(c.Lock("n"), work) }},
		"a read lock, and a re-entry":  {2, false, func(c *holdfast.Client, work layer) layer { return twice(c.RWLock("n").Read(), work) }},
		"a write lock, and a re-entry": {2, false, func(c *holdfast.Client, work layer) layer { return twice(c.RWLock("n").Write(), work) }},
		"a write lock, and a read in it": {2, false, func(c *holdfast.Client, work layer) layer {
			return inside(work, c.RWLock("n").Write(), c.RWLock("n").Read())
		}},
		"a multi lock of 8":         {3, false, func(c *holdfast.Client, work layer) layer { return inside(work, c.MultiLock(seats(c, 8)...)) }},
		"a multi lock of 50":        {3, false, func(c *holdfast.Client, work layer) layer { return inside(work, c.MultiLock(seats(c, 50)...)) }},
		"the transfer of the guide": {7, false, transferOf},
	}
	playEach(t, 1, rows, func(s scene, r row) {
		if r.replicas {
			s.Servers[0].AddReplica(distant)
		}
		var worked time.Duration
		call := r.call(s.Process(distant)[0], func(context.Context) error {
			time.Sleep(query)
			worked += query
			return nil
		})
		for range 3 { // opens the connections
			require.NoError(s, call(s.Ctx))
		}
		worked = 0
		start := time.Now()
		require.NoError(s, call(s.Ctx))
		require.EqualValues(s, r.roundTrips, math.Round(float64(time.Since(start)-worked)/float64(distant)), "after %v", time.Since(start)-worked)
	})
}
