package load

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// Timeouts make the batches to a frozen node small. The commands that wait for them must not time out there one by
// one after another node has taken over.
func TestWaitingCommandsFollowAFailover(t *testing.T) {
	t.Parallel()
	const (
		callers      = 300
		failoverTime = 10 * time.Second
		recoveryTime = 5 * time.Second // a timeout reloads the slot map, and the batches in flight then time out
	)
	for _, isReplicated := range []bool{false, true} {
		t.Run(fmt.Sprint("replicated=", isReplicated), func(t *testing.T) {
			t.Parallel()
			bubble.PlayOn(t, 2, func(s *bubble.Scene) {
				c := newCluster(s)
				var opts []holdfast.Option
				if isReplicated {
					opts = append(opts, c.replicate())
				}
				client := c.connect(opts...)
				require.NoError(s, bubble.ErrOf(client.Lock(c.nameOn(1, "first")).Lock(s.Ctx)))
				s.Servers[0].Stall(time.Minute)
				defer time.Sleep(time.Minute) // the server must not be closed while it stalls
				var served atomic.Int64
				var calls sync.WaitGroup
				for i := range callers {
					calls.Go(func() {
						h, err := client.Lock(c.nameOn(0, fmt.Sprint("order-", i))).Lock(s.Ctx)
						if assert.NoError(s, err) && assert.NoError(s, h.Unlock(s.Ctx)) {
							served.Add(1)
						}
					})
				}
				time.Sleep(failoverTime)
				c.primaries[0].Store(1)
				start := time.Now()
				calls.Wait()
				s.Logf("%d callers were served within %v of the failover", served.Load(), time.Since(start))
				assert.Less(s, time.Since(start), recoveryTime)
			})
		})
	}
}
