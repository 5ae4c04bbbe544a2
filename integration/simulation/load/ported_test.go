package load

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// The load is that of the replay beside Redisson at 170 calls per second, on a machine that takes no time.
func TestPortedCallsWaitAtMostFourTimesAsLongAsPlainCalls(t *testing.T) {
	const clients, rate, calls, roundTrip = 3, 170, 1700, 2 * time.Millisecond
	bubble.Play(t, func(s *bubble.Scene) {
		var locks []holdfast.Locker
		for range clients {
			locks = append(locks, s.Client(s.Dial(0, roundTrip)).Lock("n"))
		}
		medianWait := func(newContext func() context.Context, opts ...rlock.Option) time.Duration {
			opts = append(opts, holdfast.Wait(time.Second))
			random := rand.New(rand.NewPCG(1, 0))
			waits := make([]time.Duration, calls)
			var callers sync.WaitGroup
			for i := range calls {
				time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second) / rate))
				l := locks[random.IntN(clients)]
				work := time.Millisecond + time.Duration(random.Int64N(int64(2*time.Millisecond)))
				calledAt := time.Now()
				callers.Go(func() {
					assert.NoError(s, l.Do(newContext(), func(context.Context) error {
						waits[i] = time.Since(calledAt)
						time.Sleep(work)
						return nil
					}, opts...))
				})
			}
			callers.Wait()
			slices.Sort(waits)
			return waits[calls/2]
		}
		withoutOwner := func() context.Context { return s.Ctx }
		withOwner := func() context.Context { return holdfast.WithOwner(s.Ctx) }
		plain := medianWait(withoutOwner)
		leased := medianWait(withoutOwner, holdfast.Lease(10*time.Second))
		owned := medianWait(withOwner, holdfast.Lease(10*time.Second))
		s.Logf("median waits: plain %v, with Lease %v, with owners %v", plain, leased, owned)
		require.LessOrEqual(s, max(leased, owned), 4*plain)
	})
}
