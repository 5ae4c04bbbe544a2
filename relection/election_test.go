package relection_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
	"github.com/holdfast-go/holdfast/relection"
)

const prompt = 10 * time.Second

func connect(t testing.TB, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(redistest.For(t).Client(t), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// Candidates lead in turn with increasing tokens, and a leader that steps down lets the others go first.
func TestTermsTakeTurns(t *testing.T) {
	t.Parallel()
	const candidates, terms = 3, 12
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var (
		leading atomic.Int32
		mu      sync.Mutex
		last    int64
		by      []int
		g       errgroup.Group
		rdb     = redistest.For(t).Client(t)
		channel = "redisson_lock__channel:{" + t.Name() + "}"
	)
	for i := range candidates {
		e := connect(t).Election(t.Name())
		g.Go(func() error {
			return e.Run(ctx, func(inside context.Context, term relection.Term) error {
				if leading.Add(1) != 1 {
					return errors.New("two lead at once")
				}
				defer leading.Add(-1)
				mu.Lock()
				defer mu.Unlock()
				if term.Token() <= last {
					return fmt.Errorf("token %d after %d", term.Token(), last)
				}
				last, by = term.Token(), append(by, i)
				if len(by) == terms {
					stop()
				}
				for inside.Err() == nil { // until another candidate is waiting
					if n, err := rdb.PubSubNumSub(inside, channel).Result(); err == nil && n[channel] > 0 {
						break
					}
				}
				return inside.Err()
			})
		})
	}
	require.ErrorIs(t, g.Wait(), context.Canceled)
	for i := 1; i < len(by); i++ {
		require.NotEqual(t, by[i-1], by[i], "%v", by)
	}
}

// The lease is renewed until lead returns, however long after its context was canceled. An error from lead ends Run.
func TestLeaseLastsAsLongAsTheWork(t *testing.T) {
	t.Parallel()
	e, other := connect(t, holdfast.WithLease(300*time.Millisecond)).Election(t.Name()), connect(t)
	ctx, stop := context.WithCancel(t.Context())
	leads, ended, over := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	broken := errors.New("the work is broken")
	go func() {
		over <- e.Run(ctx, func(inside context.Context, _ relection.Term) error {
			close(leads)
			<-inside.Done()
			<-ended
			return broken
		})
	}()
	<-leads
	require.NoError(t, e.IsLeader(ctx))
	require.ErrorIs(t, other.Election(t.Name()).IsLeader(ctx), holdfast.ErrNotLeader)
	stop()
	_, err := other.FencedLock(t.Name()).TryLock(t.Context(), holdfast.Wait(time.Second))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired, "the work goes on")
	close(ended)
	require.ErrorIs(t, <-over, broken)
	h, err := other.FencedLock(t.Name()).TryLock(t.Context())
	require.NoError(t, err, "it has stepped down when Run returns")
	require.NoError(t, h.Unlock(t.Context()))
}

// After a lost term, Run campaigns again whatever lead returned.
func TestRunContinuesAfterLostTerm(t *testing.T) {
	t.Parallel()
	c := connect(t)
	e := c.Election(t.Name())
	terms := 0
	err := e.Run(t.Context(), func(inside context.Context, _ relection.Term) error {
		if terms++; terms == 3 {
			return errors.New("enough")
		}
		_, err := c.FencedLock(t.Name()).ForceUnlock(t.Context())
		require.NoError(t, err)
		<-inside.Done()
		require.ErrorIs(t, context.Cause(inside), holdfast.ErrLost)
		return inside.Err()
	})
	require.ErrorContains(t, err, "enough")
}

// states collects the given number of states from Watch, as strings.
func states(t *testing.T, e *relection.Election, seen chan<- string) {
	t.Helper()
	for l, err := range e.Watch(t.Context()) {
		switch {
		case err != nil:
			return
		case !l.Exists():
			seen <- "nobody"
		default:
			seen <- l.Label + " " + l.Value
		}
	}
}

// While too few replicas acknowledge, there is no leader and Run keeps campaigning.
func TestMissingReplicasDontEndACandidacy(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := connect(t, holdfast.WithReplicas(1, 10*time.Millisecond)).Election(t.Name()).Run(ctx, func(context.Context, relection.Term) error {
		return errors.New("it leads")
	})
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorIs(t, err, holdfast.ErrNotReplicated)
}

// Watch reports every change in order, including terms that ended before it could read them.
func TestWatchReportsEachChange(t *testing.T) {
	t.Parallel()
	watched := connect(t).Election(t.Name())
	seen := make(chan string, 100)
	go states(t, watched, seen)
	require.Equal(t, "nobody", <-seen)
	_, err := watched.Leader(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNoLeader)

	first, second := connect(t, holdfast.WithLabel("first")), connect(t, holdfast.WithLabel("second"))
	done := errors.New("done")
	var over relection.Term
	for i := range 3 {
		for _, c := range []*holdfast.Client{first, second} {
			require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
				over = term
				require.NoError(t, term.Proclaim(ctx, fmt.Sprint("10.0.0.", i)))
				l, err := watched.Leader(ctx)
				require.NoError(t, err)
				require.Equal(t, relection.Leader{Label: l.Label, Client: c.ID(), Value: fmt.Sprint("10.0.0.", i), Token: term.Token()}, l)
				return done
			}), done)
		}
	}
	require.ErrorIs(t, over.Proclaim(t.Context(), "late"), holdfast.ErrNotHeld)
	for i := range 3 {
		for _, label := range []string{"first", "second"} {
			next := <-seen
			if next == label+" " { // the start may be reported before the value, or together with it
				next = <-seen
			}
			require.Equal(t, fmt.Sprint(label, " 10.0.0.", i), next)
			require.Equal(t, "nobody", <-seen)
		}
	}
}

// Watch reports the end of a dead leader's term when its lease expires.
func TestWatchNoticesTheEndOfALease(t *testing.T) {
	t.Parallel()
	dies := connect(t, holdfast.WithLease(500*time.Millisecond), holdfast.WithLabel("dies"))
	seen := make(chan string, 100)
	leads := make(chan struct{})
	go func() {
		_ = dies.Election(t.Name()).Run(t.Context(), func(ctx context.Context, _ relection.Term) error {
			close(leads)
			<-ctx.Done()
			return nil
		})
	}()
	<-leads
	go states(t, connect(t).Election(t.Name()), seen)
	require.Equal(t, "dies ", <-seen)
	require.NoError(t, dies.Close()) // leaves the term to expire
	began := time.Now()
	require.Equal(t, "nobody", <-seen)
	require.Less(t, time.Since(began), prompt)
}

// An idle candidate sends as few commands as a waiter for a lock.
func TestIdleCandidateIsQuiet(t *testing.T) {
	t.Parallel()
	leader := connect(t)
	h, err := leader.FencedLock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	var commands redistest.CommandCounter
	rdb := redistest.For(t).Client(t)
	rdb.AddHook(&commands)
	c, err := holdfast.New(rdb, holdfast.WithPollFallback(200*time.Millisecond))
	require.NoError(t, err)
	defer c.Close()
	ctx, stop := context.WithCancel(t.Context())
	over := make(chan error, 1)
	go func() {
		over <- c.Election(t.Name()).Run(ctx, func(context.Context, relection.Term) error { return nil })
	}()
	redistest.Eventually(t, func() bool { return commands.Count("evalsha") >= 2 }, "it asks when it listens")
	began := time.Now()
	commands.Reset()
	redistest.Eventually(t, func() bool { return commands.Total() >= 6 }, "it polls")
	require.GreaterOrEqual(t, time.Since(began), 3*200*time.Millisecond, "the first three may come at once")
	require.Equal(t, commands.Total(), commands.Count("evalsha")+commands.Count("eval"))
	stop()
	require.ErrorIs(t, <-over, context.Canceled)
	require.NoError(t, h.Unlock(t.Context()))
}

// The same holds for a watcher while there is no leader.
func TestIdleWatcherIsQuiet(t *testing.T) {
	t.Parallel()
	var commands redistest.CommandCounter
	rdb := redistest.For(t).Client(t)
	rdb.AddHook(&commands)
	c, err := holdfast.New(rdb, holdfast.WithPollFallback(100*time.Millisecond))
	require.NoError(t, err)
	defer c.Close()
	seen := make(chan string, 10)
	go states(t, c.Election(t.Name()), seen)
	require.Equal(t, "nobody", <-seen)
	began := time.Now()
	redistest.Eventually(t, func() bool { return time.Since(began) > 500*time.Millisecond }, "some polls")
	require.Less(t, commands.Total(), 3+int64(2*time.Since(began)/(100*time.Millisecond)))
}

func TestInvalidCallsAreRejected(t *testing.T) {
	t.Parallel()
	c := connect(t)
	require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), nil), holdfast.ErrInvalid)
	lead := func(ctx context.Context, term relection.Term) error {
		require.ErrorIs(t, term.Proclaim(ctx, string(make([]byte, 5000))), holdfast.ErrInvalid)
		require.ErrorIs(t, c.Election(t.Name()).Run(ctx, func(context.Context, relection.Term) error { return nil }), holdfast.ErrReentry)
		return errors.New("done")
	}
	require.ErrorContains(t, c.Election(t.Name()).Run(t.Context(), lead), "done")
	require.ErrorIs(t, c.Election("").Run(t.Context(), lead), holdfast.ErrInvalid)
	_, err := c.Election("").Leader(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	for _, err := range c.Election("").Watch(t.Context()) {
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.NoError(t, redistest.For(t).Client(t).Set(t.Context(), t.Name()+"x", "a value", 0).Err())
	_, err = c.Election(t.Name() + "x").Leader(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// After Redis loses its data, Watch still reports the next leader, even if its token repeats an earlier one.
func TestWatchReportsLeaderAfterDataLoss(t *testing.T) {
	t.Parallel()
	rdb, watched := redistest.For(t).Client(t), connect(t).Election(t.Name())
	done, seen := errors.New("done"), make(chan string, 100)
	lead := func(label, value string) {
		t.Helper()
		require.ErrorIs(t, connect(t, holdfast.WithLabel(label)).Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
			require.EqualValues(t, 1, term.Token())
			require.NoError(t, term.Proclaim(ctx, value))
			redistest.Eventually(t, func() bool {
				select {
				case s := <-seen:
					return s == label+" "+value
				default:
					return false
				}
			}, "it is reported")
			return done
		}), done)
		keys, err := rdb.Keys(t.Context(), "*"+t.Name()+"*").Result()
		require.NoError(t, err)
		require.NoError(t, rdb.Del(t.Context(), keys...).Err())
	}
	go states(t, watched, seen)
	require.Equal(t, "nobody", <-seen)
	lead("first", "10.0.0.1")
	lead("second", "10.0.0.2")
}

// Raising the token during a term, as after a data loss, doesn't look like a new term.
func TestRaisedTokenIsNotANewTerm(t *testing.T) {
	t.Parallel()
	c, other, done := connect(t, holdfast.WithLabel("leader")), connect(t), errors.New("done")
	require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
		require.NoError(t, term.Proclaim(ctx, "a"))
		seen := make(chan string, 100)
		go states(t, other.Election(t.Name()), seen)
		require.Equal(t, "leader a", <-seen)
		require.NoError(t, other.FencedLock(t.Name()).RaiseToken(ctx, term.Token()+100))
		l, err := other.Election(t.Name()).Leader(ctx)
		require.NoError(t, err)
		require.Equal(t, relection.Leader{Label: "leader", Client: c.ID(), Value: "a", Token: term.Token()}, l)
		require.NoError(t, term.Proclaim(ctx, "b"))
		require.Equal(t, "leader b", <-seen)
		return done
	}), done)
}

// After the token is deleted, new terms follow older ones with larger tokens. Each change is still reported once.
func TestWatchSurvivesDeletedToken(t *testing.T) {
	t.Parallel()
	c, done, seen := connect(t, holdfast.WithLabel("leader")), errors.New("done"), make(chan string, 100)
	lead := func(values ...string) {
		t.Helper()
		require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
			for _, value := range values {
				require.NoError(t, term.Proclaim(ctx, value))
			}
			return done
		}), done)
	}
	lead("a")
	lead("b")
	_, err := c.FencedLock(t.Name()).DeleteToken(t.Context())
	require.NoError(t, err)
	go states(t, connect(t).Election(t.Name()), seen)
	require.Equal(t, "nobody", <-seen)
	lead("c", "d", "e")
	for _, want := range []string{"leader c", "leader d", "leader e", "nobody"} {
		next := <-seen
		if next == "leader " { // the start of the term
			next = <-seen
		}
		require.Equal(t, want, next)
	}
}

// Watch ends when Shutdown begins. Otherwise it would poll in a busy loop.
func TestWatchEndsAtShutdown(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, err := holdfast.New(s.Client(t))
	require.NoError(t, err)
	_, err = c.Lock("other").Lock(t.Context())
	require.NoError(t, err)
	ended, seen := make(chan error, 1), make(chan struct{}, 1)
	go func() {
		for _, err := range c.Election(t.Name()).Watch(t.Context()) {
			switch {
			case err == nil:
				seen <- struct{}{}
			case !errors.Is(err, holdfast.ErrUnavailable): // a read may find the replica before Shutdown begins
				ended <- err
				return
			}
		}
	}()
	<-seen
	require.NoError(t, s.Client(t).ReplicaOf(t.Context(), "127.0.0.1", "1").Err()) // the release can't be confirmed
	ctx, cancel := context.WithCancel(t.Context())
	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = c.Shutdown(ctx)
	}()
	require.ErrorIs(t, <-ended, holdfast.ErrClosed)
	cancel()
	<-over
}

// Unrelated data under the name is an error, because no candidate could ever be elected.
func TestElectionRejectsUnrelatedData(t *testing.T) {
	t.Parallel()
	require.NoError(t, redistest.For(t).Client(t).HSet(t.Context(), t.Name(), "total", 17).Err())
	err := connect(t).Election(t.Name()).Run(t.Context(), func(context.Context, relection.Term) error { return nil })
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// A term that ends immediately doesn't make others wait for the reply to its announcement.
func TestSteppingDownDoesntWaitForAProclamation(t *testing.T) {
	t.Parallel()
	s := redistest.For(t)
	p := faultproxy.New(t, s.Addr())
	c, err := holdfast.New(s.Client(t, func(o *redis.Options) { o.Addr = p.Addr() }))
	require.NoError(t, err)
	defer c.Close()
	defer p.Cut()
	var hashes []string
	for _, text := range scripttest.Texts("proclaim.lua") {
		hash, err := s.Client(t).ScriptLoad(t.Context(), text).Result()
		require.NoError(t, err)
		hashes = append(hashes, hash)
	}
	lost := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return len(cmd) > 1 && slices.Contains(hashes, cmd[1]) }, Do: faultproxy.DropReply})
	began, done := time.Now(), errors.New("done")
	require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(context.Context, relection.Term) error {
		<-lost.Done()
		return done
	}), done)
	require.Less(t, time.Since(began), 2*time.Second, "as long as the command timeout")
}
