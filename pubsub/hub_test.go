package pubsub

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestConfirmedSubscriptionDelivers(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprintf("RESP%d", protocol), func(t *testing.T) {
			b := newFixture(t, redistest.For(t), nil, func(o *redis.Options) { o.Protocol = protocol })
			first, second := b.ready(b.channel(1)), b.ready(b.channel(1))
			other := b.ready(b.channel(2))
			b.caughtUp()
			for _, s := range []*Subscription{first, second, other} {
				require.False(t, has(s.Wake()), "woken by nothing")
			}
			b.publish(b.channel(1))
			b.await(first.Wake(), "message")
			b.await(second.Wake(), "message to the second waiter")
			b.caughtUp()
			require.False(t, has(other.Wake()), "woken by somebody else's message")

			first.Close()
			first.Close()
			b.publish(b.channel(1))
			b.await(second.Wake(), "message to the one who stayed")
			require.False(t, has(first.Wake()))
			second.Close()
			other.Close()
			b.nothingLeft()
		})
	}
}

// Messages published after Ready must arrive, so Ready waits for the server's confirmation.
func TestReadyComesAfterTheServer(t *testing.T) {
	t.Parallel()
	for desc, hold := range map[string]func(<-chan struct{}) faultproxy.Action{
		"confirmation on its way": faultproxy.HoldReply,
		"request on its way":      faultproxy.HoldRequest,
	} {
		t.Run(desc, func(t *testing.T) {
			p := faultproxy.New(t, redistest.For(t).Addr())
			b := newFixture(t, redistest.For(t), p)
			gate := make(chan struct{})
			fault := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: hold(gate)})
			s := b.Subscribe(b.channel(1))
			b.await(fault.Done(), "SUBSCRIBE")
			again := b.Subscribe(b.channel(1))
			later := b.Subscribe(b.channel(2))
			b.handled()
			for _, s := range []*Subscription{s, again, later} {
				require.False(t, has(s.Ready()), "ready before the confirmation")
			}
			close(gate)
			for _, s := range []*Subscription{s, again, later} {
				b.await(s.Ready(), "confirmation")
			}
			b.publish(b.channel(1))
			b.await(s.Wake(), "message")
			b.await(again.Wake(), "message")
			b.publish(b.channel(2))
			b.await(later.Wake(), "message")
		})
	}
}

func TestWakeupsAreCoalesced(t *testing.T) {
	t.Parallel()
	b := newFixture(t, redistest.For(t), nil)
	busy, other := b.ready(b.channel(1)), b.ready(b.channel(2))
	pipe := b.admin.Pipeline()
	for range 5000 {
		pipe.Publish(t.Context(), b.channel(1), "0")
	}
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	b.publish(b.channel(2))
	b.await(other.Wake(), "message behind a waiter that doesn't listen")
	require.True(t, has(busy.Wake()), "a signal was lost")
	require.False(t, has(busy.Wake()), "signals pile up")
	b.publish(b.channel(1))
	b.await(busy.Wake(), "message after the burst")
}

func TestThousandChannelsShareOneConnection(t *testing.T) {
	t.Parallel()
	const n = 1000
	b := newFixture(t, redistest.Start(t), nil)
	subs := make([]*Subscription, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { subs[i] = b.Subscribe(b.channel(i)) })
	}
	wg.Wait()
	for _, s := range subs {
		b.await(s.Ready(), "confirmation")
	}
	require.Equal(t, 1, b.pubsubConns())
	for i := range n {
		b.publish(b.channel(i))
	}
	for _, s := range subs {
		b.await(s.Wake(), "message")
		s.Close()
	}
	b.nothingLeft()
	require.Zero(t, b.log.count(lostText), b.log)
}

// Channels added while a command is in flight all go into the next one.
func TestOneSubscribeAtATime(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	b := newFixture(t, redistest.For(t), p)
	gate := make(chan struct{})
	held := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: faultproxy.HoldReply(gate)})
	more := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe", "unsubscribe")})
	subs := []*Subscription{b.Subscribe(b.channel(0))}
	b.await(held.Done(), "SUBSCRIBE")
	for i := range 20 {
		subs = append(subs, b.Subscribe(b.channel(i+1)))
		b.handled()
	}
	close(gate)
	for _, s := range subs {
		b.await(s.Ready(), "confirmation")
	}
	require.Equal(t, 1, more.Hits())
}

func TestUnsubscribesAfterLastWaiter(t *testing.T) {
	t.Parallel()
	b := newFixture(t, redistest.For(t), nil)
	stays, leaves, other := b.ready(b.channel(1)), b.ready(b.channel(1)), b.ready(b.channel(2))
	leaves.Close()
	other.Close()
	redistest.Eventually(t, func() bool { return b.admin.PubSubNumSub(t.Context(), b.channel(2)).Val()[b.channel(2)] == 0 }, "still subscribed")
	b.publish(b.channel(1))
	b.await(stays.Wake(), "message to the one who stayed")
	stays.Close()
	b.nothingLeft()
}

// A subscription that is closed before its confirmation leaves nothing behind.
func TestCloseBeforeConfirmationLeavesNothing(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	b := newFixture(t, redistest.For(t), p)
	gate := make(chan struct{})
	fault := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.HoldReply(gate)})
	s, unsent := b.Subscribe(b.channel(1)), (*Subscription)(nil)
	b.await(fault.Done(), "SUBSCRIBE")
	unsent = b.Subscribe(b.channel(2))
	s.Close()
	unsent.Close()
	b.handled()
	close(gate)
	b.nothingLeft()
	require.Equal(t, 1, fault.Hits(), "subscribed to an unused channel")
}

func TestResubscribeWaitsForPendingUnsubscribe(t *testing.T) {
	t.Parallel()
	for desc, hold := range map[string]func(<-chan struct{}) faultproxy.Action{
		"answer on its way":  faultproxy.HoldReply,
		"request on its way": faultproxy.HoldRequest,
	} {
		t.Run(desc, func(t *testing.T) {
			p := faultproxy.New(t, redistest.For(t).Addr())
			b := newFixture(t, redistest.For(t), p)
			for range 2 {
				gate := make(chan struct{})
				fault := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("unsubscribe"), Times: 1, Do: hold(gate)})
				b.ready(b.channel(1)).Close()
				b.ready(b.channel(2)).Close()
				b.await(fault.Done(), "UNSUBSCRIBE")
				s, hasty := b.Subscribe(b.channel(1)), b.Subscribe(b.channel(2))
				hasty.Close()
				b.handled()
				require.False(t, has(s.Ready()), "ready on a channel that is being unsubscribed")
				close(gate)
				b.await(s.Ready(), "confirmation")
				b.publish(b.channel(1))
				b.await(s.Wake(), "message")
				s.Close()
				b.nothingLeft()
			}
		})
	}
}

// user creates an ACL user who may run any command, but only on the given channels.
func user(t *testing.T, admin *redis.Client, rules ...any) func(*redis.Options) {
	t.Helper()
	args := append([]any{"acl", "setuser", t.Name(), "reset", "on", ">secret", "allkeys", "+@all", "resetchannels"}, rules...)
	require.NoError(t, admin.Do(t.Context(), args...).Err())
	return func(o *redis.Options) { o.Username, o.Password = t.Name(), "secret" }
}

// Redis rejects a SUBSCRIBE as a whole. The permitted channels in it must still be subscribed.
func TestRejectedChannelsDontAffectOthers(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	p := faultproxy.New(t, srv.Addr())
	b := newFixture(t, srv, p, user(t, srv.Client(t), "&good:*"))
	gate := make(chan struct{})
	held := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: faultproxy.HoldReply(gate)})
	first := b.Subscribe("good:first")
	b.await(held.Done(), "SUBSCRIBE")
	var good, bad []*Subscription
	for i := range 10 { // all of them in the next command
		good = append(good, b.Subscribe(fmt.Sprintf("good:%d", i)))
		bad = append(bad, b.Subscribe(fmt.Sprintf("bad:%d", i)))
	}
	b.handled()
	close(gate)
	for _, s := range append(good, first) {
		b.await(s.Ready(), "confirmation of a channel that is allowed")
	}
	redistest.Eventually(t, func() bool { return b.log.count(refusedText) > 0 }, "no rejection was logged")
	for _, s := range bad {
		b.awaitRefusal(s)
		require.False(t, has(s.Ready()))
	}
	for i, s := range good {
		b.publish(fmt.Sprintf("good:%d", i))
		b.await(s.Wake(), "message")
	}

	for _, s := range append(append(good, first), bad...) {
		s.Close()
	}
	redistest.Eventually(t, func() bool { return b.channels() == 0 }, "channels are left")
}

// Many waiters use a few channels while the connection is killed repeatedly. Every ready waiter is woken, and nothing
// remains at the end.
func TestWaitersSurviveRepeatedDisconnects(t *testing.T) {
	t.Parallel()
	const workers, rounds, names, kills = 32, 150, 5, 40
	srv := redistest.Start(t)
	b := newFixture(t, srv, nil)
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			rdb := srv.Client(t)
			for range rounds {
				c := b.channel(rand.IntN(names))
				s := b.Subscribe(c)
				if rand.IntN(workers*rounds/kills) == 0 {
					assert.NoError(t, rdb.ClientKillByFilter(t.Context(), "type", "pubsub").Err())
				}
				switch rand.IntN(4) {
				case 0: // closes immediately
				case 1: // closes when it is ready
					select {
					case <-s.Ready():
					case <-time.After(redistest.Hang):
						t.Errorf("never ready; log:\n%s", b.log)
					}
				default: // waits for a message, or for the reconnect that lost it
					select {
					case <-s.Ready():
					case <-time.After(redistest.Hang):
						t.Errorf("never ready; log:\n%s", b.log)
					}
					if err := rdb.Publish(context.Background(), c, "0").Err(); err != nil {
						t.Error(err)
					}
					select {
					case <-s.Wake():
					case <-time.After(redistest.Hang):
						t.Error("a wake-up was lost")
					}
				}
				s.Close()
			}
		})
	}
	wg.Wait()
	b.nothingLeft()
	require.LessOrEqual(t, b.pubsubConns(), 1)

	s := b.ready(b.channel(0))
	b.publish(b.channel(0))
	b.await(s.Wake(), "message after it all")
}

func TestManyChannelsFitTheArgumentLimit(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	b := newFixture(t, redistest.For(t), p)
	tooLong := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return len(cmd) > 3999 }})
	p.Blackhole(true) // so that the channels pile up
	var subs []*Subscription
	for i := range 4500 {
		subs = append(subs, b.Subscribe(b.channel(i)))
	}
	p.Blackhole(false)
	for _, s := range subs {
		b.await(s.Ready(), "the confirmation")
	}
	require.Zero(t, tooLong.Hits())
}
