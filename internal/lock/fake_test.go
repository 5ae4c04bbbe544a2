package lock

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
	"github.com/holdfast-go/holdfast/watchdog"
)

const client = "c"

func TestMain(m *testing.M) {
	EnableInvariantChecks()
	m.Run()
}

// fakeRedis is a client in a bubble, and a Redis that has one name and answers as the scripts of
// rlock do.
type fakeRedis struct {
	*core.Services
	close                 func() // the first steps of a client's Close
	plain, fenced, reader *Kind

	mu     sync.Mutex
	calls  []Args
	holder string // "": the name is free
	ends   time.Time
	token  int64
	// fault may keep a command for a while, or lose it, before it runs.
	fault func(what string) error
}

var anyText = script.New("stage.lua", "return 0")

// runInBubble runs a test in a bubble.
func runInBubble(t *testing.T, test func(t *testing.T, s *fakeRedis)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeRedis{}
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"}) // go-redis looks up names
		rdb.AddHook(s)
		tasks, stopped := task.NewGroup(), make(chan struct{})
		s.Services = &core.Services{
			ClientID:       client,
			Runner:         script.NewRunner(rdb, slog.New(slog.DiscardHandler), tasks),
			Tasks:          tasks,
			Waits:          &wait.Loop{Subscribe: func(string) wait.Subscription { return newSilent() }, Poll: time.Minute, CommandTimeout: 3 * time.Second, Closed: stopped},
			Watchdog:       watchdog.New(watchdog.Config{Lease: 30 * time.Second, Batch: 100, Renew: renewNone, Tasks: tasks}),
			Lease:          30 * time.Second,
			CommandTimeout: 3 * time.Second,
			MapName:        func(name string) string { return name },
			Log:            slog.New(slog.DiscardHandler),
		}
		s.close = sync.OnceFunc(func() {
			close(stopped)
			s.Abandon()
		})
		s.plain = &Kind{
			ID: "plain", Channel: func(key string) string { return key },
			Acquire: s.call("take"), Update: s.call("keep"), Release: s.call("free"), Transfer: s.call("pass"), ForceRelease: s.call("force"),
			Renewal: &lease.Renewal{},
		}
		fenced := *s.plain
		fenced.ID, fenced.TokenKey, fenced.Acquire = "fenced", func(key string) string { return key + ":token" }, s.call("take fenced")
		s.fenced = &fenced
		reader := *s.plain
		reader.ID, reader.Mode = "read", Read
		s.reader = &reader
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

// lock returns the fake's only lock.
func (s *fakeRedis) lock(k *Kind) testLock { return testLock{New(s.Services, k, "name", false)} }

// entry returns the entry of the fake's lock, which stays until the test ends.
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

// start makes a call on a goroutine of its own.
func start(call func() (hold.Impl, error)) <-chan outcome {
	got := make(chan outcome, 1)
	go func() {
		h, err := call()
		got <- outcome{h, err}
	}()
	return got
}

func (s *fakeRedis) setFault(fault func(what string) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

// silent loses every command.
func silent(string) error {
	time.Sleep(100 * time.Millisecond)
	return os.ErrDeadlineExceeded
}

// hang loses the commands of one script, and keeps their sender for long.
func hang(script string) func(string) error {
	return func(what string) error {
		if what != script {
			return nil
		}
		time.Sleep(time.Minute)
		return os.ErrDeadlineExceeded
	}
}

// sent is how many commands were made so far.
func (s *fakeRedis) sent() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.calls)
}

func (s *fakeRedis) call(what string) func(Args) script.Call {
	return func(state Args) script.Call {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = append(s.calls, state)
		return script.NewCall(anyText, []string{state.Key}, what, len(s.calls)-1)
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
	what, call := cmd.Args()[4].(string), cmd.Args()[5].(int)
	s.mu.Lock()
	fault := s.fault
	s.mu.Unlock()
	if fault != nil {
		if err := fault(what); err != nil {
			return err
		}
	}
	cmd.(interface{ SetVal(any) }).SetVal(s.answer(what, call))
	return nil
}

func (s *fakeRedis) answer(what string, call int) []any {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, state := time.Now(), s.calls[call]
	if !now.Before(s.ends) {
		s.holder = ""
	}
	ours := len(s.holder) > len(client) && s.holder[:len(client)+1] == client+":"
	say := func(code replyCode, more ...int64) []any {
		all := []any{int64(code), now.UnixMilli()}
		for _, n := range more {
			all = append(all, n)
		}
		return all
	}
	takes := strings.HasPrefix(what, "take")
	switch {
	case what == "free" && (ours || s.holder == state.HolderID), what == "force" && slices.Contains(state.Holders, s.holder):
		s.holder = ""
		return say(codeOK, 1)
	case what == "free", what == "force", !takes && s.holder != state.HolderID:
		return say(codeNotHeld)
	case takes && state.Writes > 1 && s.holder != state.HolderID:
		return say(codeNotHeld)
	case takes && s.holder != "" && !ours:
		return say(codeBusy, s.ends.Sub(now).Milliseconds())
	}
	token := int64(0)
	if what == "take fenced" {
		s.token++
		token = s.token
	}
	s.holder = state.HolderID
	if what == "pass" {
		s.holder = state.CurrentHolderID
	}
	if ends := now.Add(state.Lease); ends.After(s.ends) || takes {
		s.ends = ends
	}
	return say(codeOK, s.ends.Sub(now).Milliseconds(), token)
}

// take has another client take the name for a while.
func (s *fakeRedis) take(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holder, s.ends = "other:go:1", time.Now().Add(d)
}

// renewNone leaves every renewal without an answer: the stage's leases end at their deadlines.
func renewNone(_ context.Context, ls []*watchdog.Lease) []watchdog.Result {
	return make([]watchdog.Result, len(ls))
}

// silence is a subscription that stands at once, and on which nothing is heard.
type silence struct {
	ready  chan struct{}
	closed chan struct{}
}

func newSilent() *silence {
	s := &silence{make(chan struct{}), make(chan struct{})}
	close(s.ready)
	return s
}

func (s *silence) Ready() <-chan struct{} { return s.ready }
func (*silence) Wake() <-chan struct{}    { return nil }
func (s *silence) Close()                 { close(s.closed) }

// enter takes the plain lock.
func (s *fakeRedis) enter(t testing.TB, ctx context.Context) hold.Impl {
	t.Helper()
	h, err := s.lock(s.plain).Lock(ctx)
	require.NoError(t, err)
	return h
}

// lastCount is the number of holds in the latest command.
func (s *fakeRedis) lastCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[len(s.calls)-1].Writes
}

// present is who has the name.
func (s *fakeRedis) present() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.ends) {
		return ""
	}
	return s.holder
}

// slowly has every command take a while.
func slowly(string) error {
	time.Sleep(50 * time.Millisecond)
	return nil
}
