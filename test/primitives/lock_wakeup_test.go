package primitives

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// These tests look for lost wake-ups on a real server. The simulation checks how soon waiters wake.

// party is a holdfast client with its own go-redis client.
type party struct {
	*holdfast.Client
	replies *replyHook
	log     *logBuffer
}

func newParty(t *testing.T, rdb redis.UniversalClient, opts ...holdfast.Option) *party {
	t.Helper()
	p := &party{replies: &replyHook{}, log: &logBuffer{}}
	if cluster, ok := rdb.(*redis.ClusterClient); ok { // a batch with INFO or WAIT passes only the hooks of its node
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(p.replies) })
	} else {
		rdb.AddHook(p.replies)
	}
	opts = append(opts, holdfast.WithLogger(slog.New(slog.NewTextHandler(p.log, nil))))
	p.Client = newClient(t, rdb, opts...)
	return p
}

// through makes go-redis connect to a proxy.
func through(p *faultproxy.Proxy) func(*redis.Options) {
	return func(o *redis.Options) { o.Addr = p.Addr() }
}

// logBuffer captures a client's log.
type logBuffer struct{ redistest.Diary }

func (d *logBuffer) count(text string) int { return strings.Count(d.String(), text) }

func channelOf(name string) string { return "redisson_lock__channel:{" + name + "}" }

// replyHook is a hook that sees the replies to scripts before their callers do.
type replyHook struct {
	mu sync.Mutex
	n  int
	in int // do runs at the in-th reply from now
	do func()
}

// count returns the number of replies so far.
func (a *replyHook) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n
}

// at runs do at the in-th reply from now, before its caller receives it.
func (a *replyHook) at(in int, do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.in, a.do = in, do
}

func (a *replyHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (a *replyHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			a.note(cmd, cmd.Err())
		}
		return err
	}
}

func (a *replyHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		a.note(cmd, err)
		return err
	}
}

func (a *replyHook) note(cmd redis.Cmder, err error) {
	if err != nil || cmd.Name() != "evalsha" && cmd.Name() != "eval" || redistest.IsReport(cmd) {
		return // NOSCRIPT doesn't count
	}
	a.mu.Lock()
	a.n++
	a.in--
	do := a.do
	if a.in != 0 {
		do = nil
	}
	a.mu.Unlock()
	if do != nil {
		do()
	}
}

func TestReleaseBetweenTryAndSubscription(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	holder, b := connect(t), newParty(t, redistest.For(t).Client(t, through(p)))
	for i := range 50 {
		name := fmt.Sprint("n", i)
		h, err := holder.Lock(name).Lock(t.Context())
		require.NoError(t, err)
		due, released := make(chan struct{}), make(chan struct{})
		var reached <-chan struct{} = due
		subscribe := faultproxy.All(faultproxy.Cmd("subscribe"), func(cmd []string) bool { return slices.Contains(cmd, channelOf(name)) })
		switch i % 5 {
		case 0, 1: // the attempt before or after the subscription was busy, and the waiter doesn't know yet
			b.replies.at(1+i%5, func() {
				close(due)
				<-released
			})
		case 2: // the server has subscribed the waiter, so the message is delivered
			reached = p.Add(faultproxy.Rule{Match: subscribe, Times: 1, Do: faultproxy.HoldReply(released)}).Done()
		case 3: // it hasn't yet, so the message is lost
			reached = p.Add(faultproxy.Rule{Match: subscribe, Times: 1, Do: faultproxy.HoldRequest(released)}).Done()
		default: // at any time
			close(due)
		}
		waiter := async(func() (*rlock.Hold, error) { return b.Lock(name).Lock(t.Context()) })
		redistest.Receive(t, reached, "the waiter gets that far")
		err = h.Unlock(t.Context())
		close(released)
		require.NoError(t, err)
		r := redistest.Receive(t, waiter, fmt.Sprint("the waiter is woken in case ", i%5))
		require.NoError(t, r.err)
		require.NoError(t, r.hold.Unlock(t.Context()))
	}
}

func TestReleaseWhilePubSubIsDisconnected(t *testing.T) {
	t.Parallel()
	p, admin := faultproxy.New(t, redistest.For(t).Addr()), redistest.For(t).Client(t)
	b := newParty(t, redistest.For(t).Client(t, through(p)))
	h, err := connect(t).Lock("n").Lock(t.Context())
	require.NoError(t, err)
	waiter := async(func() (*rlock.Hold, error) { return b.Lock("n").Lock(t.Context()) })
	eventually(t, "the waiter sleeps", func() bool { return b.replies.count() >= 2 })

	p.Refuse(true)
	require.NoError(t, admin.ClientKillByFilter(t.Context(), "type", "pubsub").Err())
	eventually(t, "the loss is logged", func() bool { return b.log.count("pub/sub connection lost") > 0 })
	require.NoError(t, h.Unlock(t.Context()))
	p.Refuse(false)
	require.NoError(t, redistest.Receive(t, waiter, "the new subscription wakes the waiter").err)
}
