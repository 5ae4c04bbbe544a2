//go:build verify

package replicas

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The tests of this file are about a client with a plain address that has heard the sentinels, and then misses a promotion.

// restTime is how long a client must make no call to count as idle.
const restTime = 5 * time.Second

// awaitSurveys blocks until the clients have heard the sentinels. A survey that overlaps a failover teaches its client nothing.
func (d *deployment) awaitSurveys() {
	pause(surveyTime)
	redistest.Eventually(d.t, func() bool { return d.primary.Admin().PubSubNumPat(d.ctx).Val() == 0 }, "no client listens")
	pause(time.Second) // for the count that ends a survey
}

// establish returns clients that have heard the sentinels.
func (d *deployment) establish(connect connector, n int) (clients []client) {
	for i := range n {
		c := connect()
		for range 2 { // the second grant starts a survey
			d.must(c.Lock(fmt.Sprint("n", i)).Do(d.ctx, nothing))
		}
		clients = append(clients, c)
	}
	d.awaitSurveys()
	return clients
}

// The clients wake one after the other while both servers are primaries.
func TestFailbackAfterAFailoverThatTheClientHasMissed(t *testing.T) {
	t.Parallel()
	for _, proxy := range []string{"a Service", "HAProxy"} {
		t.Run(proxy, func(t *testing.T) {
			t.Parallel()
			d := deployUnhurried(t, topology.Sentinel, downAfter)
			d.replicas[1].Kill()
			pause(downAfter + time.Second)
			url, move := d.behindService()
			if proxy == "HAProxy" {
				url = d.behindHAProxy()
			}
			connect := d.opens(url)
			idle := d.establish(connect, 6)
			promoted, err := d.Failover(d.ctx, d.primary)
			d.must(err)
			move(promoted)
			redistest.Eventually(t, func() bool {
				return strings.Contains(d.primary.Admin().Info(d.ctx, "replication").Val(), "master_link_status:up")
			}, "the old primary is a replica")
			pause(restTime)

			_, err = d.Failover(d.ctx, promoted)
			d.must(err)
			tr := &trial{deployment: d, control: d.collect(connect(holdfast.WithoutReplicas()), "control")}
			for _, c := range idle {
				tr.join(func(...holdfast.Option) client { return c })
				pause(700 * time.Millisecond)
			}
			pause(2 * time.Second) // the Service moves late
			move(d.primary)
			for _, subject := range tr.subjects {
				redistest.Eventually(t, func() bool { return len(subject.collected()) > 10 }, "each client is served again")
			}
			tr.judge(d.opens(d.url())(holdfast.WithoutReplicas()))
		})
	}
}

// The address moves for good to a promoted replica that has no replicas and no sentinels. The control has never had sentinels.
func TestMigrationToAServerWithoutSentinels(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ rest, least, slack time.Duration }{
		"a client in use": {0, 0, time.Second},
		// It listens for 4 s instead of 2, although nobody subscribes to the sentinels' channel. That is also so in a failback, while they switch.
		"an idle client": {restTime, 4 * time.Second, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := deployUnhurried(t, topology.Sentinel, never)
			pause(2 * time.Second) // or the promoted replica could look like a server that has restarted
			url, move := d.behindService()
			subject, promoted := d.establish(d.opens(url), 1)[0], d.replicas[0]
			for _, s := range d.Sentinels() {
				s.Kill()
			}
			control := d.establish(d.opens(url), 1)[0]
			for range restTime/time.Second + 2 { // a client that has just woken is not yet in use
				pause(time.Second)
				d.must(errors.Join(subject.Lock("n").Do(d.ctx, nothing), control.Lock("n").Do(d.ctx, nothing)))
			}
			pause(c.rest)
			d.must(promoted.Admin().Do(d.ctx, "replicaof", "no", "one").Err())
			move(promoted)
			d.primary.Kill()
			var calls errgroup.Group
			var pauses [2]time.Duration
			for i, of := range []client{subject, control} {
				calls.Go(func() error {
					began := time.Now()
					err := of.Lock(fmt.Sprint("n", i)).Do(d.ctx, nothing, holdfast.Wait(10*time.Second))
					pauses[i] = time.Since(began)
					return err
				})
			}
			d.must(calls.Wait())
			t.Logf("the pause lasts %v, and %v for the control", pauses[0], pauses[1])
			require.GreaterOrEqual(t, pauses[0], c.least)
			require.Less(t, pauses[0], pauses[1]+c.slack)
		})
	}
}
