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

	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
	"github.com/holdfast-go/holdfast/watchdog"
)

const client = "c"

// stage is a client in a bubble, and a Redis that has one name and answers as the scripts of
// rlock do.
type stage struct {
	*hold.Services
	close                 func() // the first steps of a client's Close
	plain, fenced, reader *Kind

	mu     sync.Mutex
	calls  []State
	holder string // "": the name is free
	ends   time.Time
	token  int64
	// fault may keep a command for a while, or lose it, before it runs.
	fault func(what string) error
}

var anyText = script.New("stage.lua", "return 0")

// play runs a test in a bubble.
func play(t *testing.T, test func(t *testing.T, s *stage)) {
	synctest.Test(t, func(t *testing.T) {
		s := &stage{}
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"}) // go-redis looks up names
		rdb.AddHook(s)
		tasks, stopped := task.NewGroup(), make(chan struct{})
		s.Services = &hold.Services{
			ClientID: client,
			Runner:   script.NewRunner(rdb, slog.New(slog.DiscardHandler), tasks),
			Tasks:    tasks,
			Loop:     &wait.Loop{Subscribe: func(string) wait.Subscription { return newSilent() }, Poll: time.Minute, Patience: 3 * time.Second, Closed: stopped},
			Watchdog: watchdog.New(watchdog.Config{Lease: 30 * time.Second, Batch: 100, Renew: renewNone, Tasks: tasks}),
			Lease:    30 * time.Second,
			Patience: 3 * time.Second,
			MapName:  func(name string) string { return name },
			Log:      slog.New(slog.DiscardHandler),
		}
		s.close = sync.OnceFunc(func() {
			close(stopped)
			s.Abandon()
		})
		s.plain = &Kind{
			ID: "plain", Channel: func(key string) string { return key },
			Take: s.call("take"), Keep: s.call("keep"), Free: s.call("free"), Pass: s.call("pass"), Force: s.call("force"),
			Renewal: &lease.Renewal{},
		}
		fenced := *s.plain
		fenced.ID, fenced.TokenKey, fenced.Take = "fenced", func(key string) string { return key + ":token" }, s.call("take fenced")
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

// lock is the lock of the stage's only name.
func (s *stage) lock(k *Kind) *Lock { return New(s.Services, k, "name", false) }

type result struct {
	hold hold.Impl
	err  error
}

// start makes a call on a goroutine of its own.
func start(call func() (hold.Impl, error)) <-chan result {
	got := make(chan result, 1)
	go func() {
		h, err := call()
		got <- result{h, err}
	}()
	return got
}

func (s *stage) setFault(fault func(what string) error) {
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
func (s *stage) sent() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.calls)
}

func (s *stage) call(what string) func(State) script.Call {
	return func(state State) script.Call {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = append(s.calls, state)
		return script.NewCall(anyText, []string{state.Key}, what, len(s.calls)-1)
	}
}

// DialHook implements redis.Hook.
func (*stage) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (s *stage) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, cmd redis.Cmder) error { return s.serve(cmd) }
}

// ProcessPipelineHook implements redis.Hook.
func (s *stage) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			cmd.SetErr(s.serve(cmd))
		}
		return nil
	}
}

func (s *stage) serve(cmd redis.Cmder) error {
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

func (s *stage) answer(what string, call int) []any {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, state := time.Now(), s.calls[call]
	if !now.Before(s.ends) {
		s.holder = ""
	}
	ours := len(s.holder) > len(client) && s.holder[:len(client)+1] == client+":"
	say := func(code int, more ...int64) []any {
		all := []any{int64(code), now.UnixMilli()}
		for _, n := range more {
			all = append(all, n)
		}
		return all
	}
	takes := strings.HasPrefix(what, "take")
	switch {
	case what == "free" && (ours || s.holder == state.Holder), what == "force" && slices.Contains(state.Holders, s.holder):
		s.holder = ""
		return say(done, 1)
	case what == "free", what == "force", !takes && s.holder != state.Holder:
		return say(gone)
	case takes && state.Writes > 1 && s.holder != state.Holder:
		return say(gone)
	case takes && s.holder != "" && !ours:
		return say(others, s.ends.Sub(now).Milliseconds())
	}
	token := int64(0)
	if what == "take fenced" {
		s.token++
		token = s.token
	}
	s.holder = state.Holder
	if what == "pass" {
		s.holder = state.Other
	}
	if ends := now.Add(state.Lease); ends.After(s.ends) || takes {
		s.ends = ends
	}
	return say(done, s.ends.Sub(now).Milliseconds(), token)
}

// take has another client take the name for a while.
func (s *stage) take(d time.Duration) {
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

// Lock, TryLock and Resume are the three ways in which package rlock calls Acquire.
func (l *Lock) Lock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.Acquire(ctx, opts, true, hold.Handle{}, hold.CallerAt(1))
}

func (l *Lock) TryLock(ctx context.Context, opts ...hold.Option) (hold.Impl, error) {
	return l.Acquire(ctx, opts, false, hold.Handle{}, hold.CallerAt(1))
}

func (l *Lock) Resume(ctx context.Context, from hold.Handle, opts ...hold.Option) (hold.Impl, error) {
	return l.Acquire(ctx, opts, false, from, hold.CallerAt(1))
}
