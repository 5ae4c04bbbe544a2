package lock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
	"github.com/holdfast-go/holdfast/watchdog"
)

//go:noinline
func TestMain(m *testing.M) {
	EnableInvariantChecks()
	m.Run()
}

// fakeRedis is a client whose commands go to a fakeScripts instead of a server. It runs in a synctest bubble.
type fakeRedis struct {
	*core.Services
	close                 func() // the first steps of a client's Close
	plain, fenced, reader *Kind

	mu      sync.Mutex
	scripts fakeScripts
	calls   []Args
	fault   fault
}

// A fault is called with a script's name before the script runs. It may block to delay the command, or return
// an error to drop it.
type fault func(name string) error

// runInBubble runs a test with fake time and a fakeRedis.
func runInBubble(t *testing.T, test func(t *testing.T, s *fakeRedis)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &fakeRedis{scripts: fakeScripts{subscribers: 1}}
		rdb := redis.NewClient(&redis.Options{
			Addr: "127.0.0.1:1", // never dialed, but go-redis would resolve a host name
			Dialer: func(context.Context, string, string) (net.Conn, error) {
				return nil, errors.New("the fake has no connections")
			},
		})
		rdb.AddHook(s)
		log, tasks, state := slog.New(slog.DiscardHandler), task.NewGroup(), drain.New(drain.Config{Registries: func() []drain.Registry { return core.StatesOf[drain.Registry](s.Services) }})
		s.Services = &core.Services{
			ClientID: "c",
			Runner:   transport.New(rdb, transport.Config{Log: log, Tasks: tasks}).Runner(),
			Tasks:    tasks,
			Waits: &wait.Loop{
				ReplyTime:      func() time.Duration { return 0 },
				Poll:           time.Minute,
				CommandTimeout: 3 * time.Second,
				Drain:          state,
			},
			Drain:          state,
			Lease:          30 * time.Second,
			CommandTimeout: 3 * time.Second,
			MapName:        func(name string) string { return name },
			Notify:         notify.New(notify.Config{Log: log}, tasks),
		}
		s.Renewer = renewal.New(renewal.Config{Runner: s.Runner, Tasks: tasks, Lease: s.Lease})
		unanswered := watchdog.Config{Renew: renewNone, Tasks: tasks}
		s.Renewer.Watchdog, s.Renewer.Checks = watchdog.New(unanswered), watchdog.New(unanswered)
		s.Scheduler = &sched.Scheduler{
			ClientID:          s.ClientID,
			Poll:              s.Waits.Poll,
			Subscribe:         func(string) sched.Subscription { return newConfirmedSubscription() },
			RoundTrip:         s.Runner.RoundTrip,
			CountsSubscribers: s.Runner.CountsSubscribers,
			Go:                tasks.Go,
			Done:              tasks.Done(),
		}
		s.close = sync.OnceFunc(func() {
			state.Abandon(context.Background())
		})
		s.defineKinds()
		defer func() {
			s.setFault(nil)
			s.close()
			tasks.Stop()
			tasks.Wait()
			require.NoError(t, rdb.Close())
		}()
		test(t, s)
	})
}

func (s *fakeRedis) defineKinds() {
	plain := Kind{
		ID:           "plain",
		Channel:      func(key string) string { return key },
		Acquire:      s.builder("acquire"),
		Update:       s.builder("update"),
		Release:      s.builder("release"),
		Transfer:     s.builder("transfer"),
		ForceRelease: s.builder("force"),
		Renewal:      &lease.Renewal{},
	}
	fenced := plain
	fenced.ID, fenced.Acquire = "fenced", s.builder("acquire_fenced")
	fenced.TokenKey = func(key string) string { return key + ":token" }
	reader := plain // the readers of this client share the lock, but exclude other clients
	reader.ID, reader.Mode = "read", Read
	s.plain, s.fenced, s.reader = &plain, &fenced, &reader
}

// renewNone gives no renewal a reply, so every lease expires at its deadline.
func renewNone(_ context.Context, leases []*watchdog.Lease) []watchdog.Result {
	return make([]watchdog.Result, len(leases))
}

// lock returns the fake's only lock.
func (s *fakeRedis) lock(k *Kind) testLock { return testLock{New(s.Services, k, "name", false)} }

// mustLock acquires the plain lock.
func (s *fakeRedis) mustLock(t *testing.T, ctx context.Context) hold.Impl {
	t.Helper()
	h, err := s.lock(s.plain).Lock(ctx)
	require.NoError(t, err)
	return h
}

// entry returns the entry of the fake's lock, and keeps it in the table until the test ends.
func (s *fakeRedis) entry(t *testing.T) *entry {
	e := s.lock(s.plain).l.ref()
	t.Cleanup(e.unref)
	e.lock()
	defer e.unlock()
	e.ensureActiveLocked()
	return e
}

// request returns the request of a TryLock without options.
func (s *fakeRedis) request(k *Kind) *request {
	return &request{kind: k, lease: s.Lease, autoRenew: true, start: time.Now()}
}

// testLock supplies the call site, as package rlock does.
type testLock struct{ l *Lock }

func (l testLock) Lock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.l.Lock(ctx, hold.CallSiteAt(1), opts...)
}

func (l testLock) TryLock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.l.TryLock(ctx, hold.CallSiteAt(1), opts...)
}

func (l testLock) Resume(ctx context.Context, handle hold.Handle) (hold.Impl, error) {
	return l.l.Resume(ctx, handle)
}

func (l testLock) Unlock(ctx context.Context) error { return l.l.Unlock(ctx) }

type outcome struct {
	hold hold.Impl
	err  error
}

// start runs a call on a new goroutine.
func start(call func() (hold.Impl, error)) <-chan outcome {
	got := make(chan outcome, 1)
	go func() {
		h, err := call()
		got <- outcome{h, err}
	}()
	return got
}

func (s *fakeRedis) setFault(f fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// dropCommand makes a command time out after 100 ms without running.
func dropCommand(string) error {
	time.Sleep(100 * time.Millisecond)
	return os.ErrDeadlineExceeded
}

// delayCommand delays a command by 50 ms.
func delayCommand(string) error {
	time.Sleep(50 * time.Millisecond)
	return nil
}

// hangOn makes the commands of one script time out after a minute without running.
func hangOn(target string) fault {
	return func(name string) error {
		if name != target {
			return nil
		}
		time.Sleep(time.Minute)
		return os.ErrDeadlineExceeded
	}
}

// sent returns the number of commands so far.
func (s *fakeRedis) sent() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.calls)
}

// lastArgs returns the arguments of the latest command.
func (s *fakeRedis) lastArgs() Args {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[len(s.calls)-1]
}

// lastCount returns the hold count of the latest command.
func (s *fakeRedis) lastCount() int { return s.lastArgs().Writes }

// holder returns the holder ID in Redis, or "" if the lock is free.
func (s *fakeRedis) holder() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scripts.tick()
	return s.scripts.holder
}

// setHolder overwrites the key.
func (s *fakeRedis) setHolder(holderID string, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scripts.tick()
	s.scripts.store(holderID, 1, ttl.Milliseconds())
}

// holdElsewhere gives the lock to another client for d.
func (s *fakeRedis) holdElsewhere(d time.Duration) { s.setHolder("other/host:go:1", d) }

// advanceClock makes the server's clock jump ahead.
func (s *fakeRedis) advanceClock(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scripts.skew += d
}

var placeholderScript = script.New("fake.lua", "return 0")

// builder returns a Kind's builder for one script. The command carries the script's name and an index into calls.
func (s *fakeRedis) builder(name string) func(Args) script.Call {
	return func(args Args) script.Call {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = append(s.calls, args)
		return script.NewCall(placeholderScript, []string{args.Key}, name, len(s.calls)-1)
	}
}

// DialHook implements redis.Hook.
func (*fakeRedis) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (s *fakeRedis) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, cmd redis.Cmder) error { return s.serve(cmd) }
}

// ProcessPipelineHook implements redis.Hook.
func (s *fakeRedis) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			cmd.SetErr(s.serve(cmd))
		}
		return nil
	}
}

func (s *fakeRedis) serve(cmd redis.Cmder) error {
	if cmd.Name() == "info" { // an empty reply hides the run ID
		return nil
	}
	name := fmt.Sprint(cmd.Args()[4]) // after EVALSHA, the hash, 1 and the key
	call, err := strconv.Atoi(fmt.Sprint(cmd.Args()[5]))
	if err != nil {
		return err
	}
	s.mu.Lock()
	inject := s.fault
	s.mu.Unlock()
	if inject != nil {
		if err := inject(name); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	cmd.(interface{ SetVal(any) }).SetVal(s.scripts.run(name, s.calls[call]))
	return nil
}

// fakeSubscription is a subscription that only the test confirms or notifies.
type fakeSubscription struct{ ready, wake, closed chan struct{} }

func newSubscription() *fakeSubscription {
	return &fakeSubscription{ready: make(chan struct{}), wake: make(chan struct{}, 1), closed: make(chan struct{})}
}

func newConfirmedSubscription() *fakeSubscription {
	s := newSubscription()
	close(s.ready)
	return s
}

func (s *fakeSubscription) Ready() <-chan struct{} { return s.ready }
func (s *fakeSubscription) Wake() <-chan struct{}  { return s.wake }
func (s *fakeSubscription) Close()                 { close(s.closed) }
