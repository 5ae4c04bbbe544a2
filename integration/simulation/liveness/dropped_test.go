package liveness

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// splitClient subscribes through another go-redis client than the one that sends its commands.
type splitClient struct {
	redis.UniversalClient
	subscribe func(context.Context, ...string) *redis.PubSub
}

func (c splitClient) Subscribe(ctx context.Context, channels ...string) *redis.PubSub {
	return c.subscribe(ctx, channels...)
}

// Five clients keep a name busy. The offers to two of them lapse or reach no subscriber, and the cause never goes away.
func TestClientThatIsTakenForDeadIsServed(t *testing.T) {
	const (
		clients, impaired = 5, 2
		interval, polls   = time.Second, 6
		work              = 30 * time.Millisecond
	)
	for cause, subscriber := range map[string]func(*bubble.Scene) *redis.Client{
		"subscribed on another server": func(s *bubble.Scene) *redis.Client { return s.Dial(1, bubble.RoundTrip) },
		"late messages":                func(s *bubble.Scene) *redis.Client { return s.Dial(0, 300*time.Millisecond) },
		"subscription denied": func(s *bubble.Scene) *redis.Client {
			p, rdb := s.DialVia(0, bubble.RoundTrip)
			p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.Refusal("NOPERM no permissions to access a channel")})
			return rdb
		},
	} {
		for _, k := range kinds {
			if k.name == "fair" { // it has no queue of clients
				continue
			}
			t.Run(cause+"/"+k.name, func(t *testing.T) {
				t.Parallel()
				bubble.PlayOn(t, 2, func(s *bubble.Scene) {
					ctx, stop := context.WithCancel(s.Ctx)
					time.AfterFunc(polls*interval, stop)
					var longest [clients]time.Duration
					var callers sync.WaitGroup
					for i := range clients {
						var rdb redis.UniversalClient = s.Dial(0, bubble.RoundTrip)
						if i < impaired {
							rdb = splitClient{rdb, subscriber(s).Subscribe}
						}
						c, err := holdfast.New(rdb, holdfast.WithPollFallback(interval))
						require.NoError(s, err)
						s.Cleanup(func() { assert.NoError(s, c.Close()) })
						p := k.open(c, "n", 1, work)
						callers.Go(func() { longest[i] = keepBusy(ctx, s.T, p, work) })
					}
					callers.Wait()
					for i, waited := range longest {
						require.Less(s, waited, interval+2*clients*work, "client %d; the longest waits are %v", i, longest)
					}
				})
			})
		}
	}
}

// keepBusy acquires and releases until ctx is canceled, and returns the longest wait.
func keepBusy(ctx context.Context, t *testing.T, p primitive, work time.Duration) (longest time.Duration) {
	for {
		start := time.Now()
		release, err := p.acquire(ctx, 1, blocking)
		longest = max(longest, time.Since(start))
		if err != nil {
			assert.ErrorIs(t, err, context.Canceled)
			return longest
		}
		if release != nil {
			time.Sleep(work)
			assert.NoError(t, release())
		}
	}
}
