package transport

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// coldServer is a distant server whose script cache is empty. It replies to each command with its last argument.
type coldServer struct {
	*slowServer
	isSharded bool // it is a proxy, with a server for each key

	isLoaded         map[string]bool // by shard
	sources, refused int
}

func (s *coldServer) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return s.ProcessPipelineHook(nil)(ctx, []redis.Cmder{cmd})
	}
}

func (s *coldServer) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		time.Sleep(50 * time.Millisecond)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.sizes = append(s.sizes, len(cmds))
		for _, cmd := range cmds {
			args, shard := cmd.Args(), ""
			if s.isSharded {
				shard = fmt.Sprint(args[firstKeyArg])
			}
			if cmd.Name() == "eval" {
				s.isLoaded[shard] = true
				s.sources++
			}
			if s.isLoaded[shard] {
				cmd.(*command).SetVal(fmt.Sprint(args[len(args)-1]))
			} else {
				cmd.SetErr(reply("NOSCRIPT No matching script"))
				s.refused++
			}
		}
		return cmds[0].Err()
	}
}

// sendAll sends the calls at once, and returns their replies.
type sendAll func(context.Context, *Transport, []script.Call) []script.Reply

func sendEach(ctx context.Context, tr *Transport, calls []script.Call) []script.Reply {
	replies := make([]script.Reply, len(calls))
	task.Each(len(calls), len(calls), func(i int) error {
		replies[i] = tr.Once(ctx, calls[i])
		return nil
	})
	return replies
}

func sendAsRenewals(ctx context.Context, tr *Transport, calls []script.Call) []script.Reply {
	return tr.Batch(ctx, calls, redistest.Hang)
}

// echoAll sends n calls with different keys to a coldServer, and checks that each gets its own reply.
func echoAll(t *testing.T, send sendAll, n int, isSharded bool) *coldServer {
	t.Helper()
	s := &coldServer{slowServer: new(slowServer), isSharded: isSharded, isLoaded: make(map[string]bool)}
	synctest.Test(t, func(t *testing.T) {
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"})
		defer rdb.Close()
		rdb.AddHook(s)
		calls := make([]script.Call, n)
		for i := range calls {
			calls[i] = script.NewCall(echo, []string{fmt.Sprint("key", i)}, i)
		}
		for i, r := range send(t.Context(), New(opaque{rdb}, Config{}), calls) {
			require.NoError(t, r.Err)
			require.Equal(t, fmt.Sprint(i), r.Val)
		}
	})
	return s
}

// Shutdown makes all holders release at once. With a source of 27 KB each, their releases would outlast its deadline.
func TestBurstLoadsItsScriptEarlyAndRarely(t *testing.T) {
	const n = 10_000
	s := echoAll(t, sendEach, n, false)
	assert.LessOrEqual(t, s.refused, 2*maxConns*usualBatchSize, "only the commands of two round trips are refused")
	assert.LessOrEqual(t, s.sources, n/100)
}

// They don't take a connection each either.
func TestRenewalsShareOneSource(t *testing.T) {
	s := echoAll(t, sendAsRenewals, 50, false)
	assert.Equal(t, []int{50, 50}, s.sizes)
	assert.Equal(t, 1, s.sources)
}

func TestScriptReachesEveryServerBehindAProxy(t *testing.T) {
	const n = 500
	for name, send := range map[string]sendAll{"calls": sendEach, "renewals": sendAsRenewals} {
		t.Run(name, func(t *testing.T) {
			s := echoAll(t, send, n, true)
			assert.Equal(t, n, s.sources)
			assert.LessOrEqual(t, s.refused, 2*n, "the third attempt has its own source")
		})
	}
}

func TestEachCallRunsOnceAfterNoScript(t *testing.T) {
	t.Parallel()
	const n = 1000
	decrement := script.NewCall(script.New("decrement", "return redis.call('DECRBY', KEYS[1], ARGV[1])"), []string{"m"}, "1")
	var want []int64
	for i := range int64(n) {
		want = append(want, i+1, -i-1)
	}
	slices.Sort(want)
	for name, send := range map[string]sendAll{"calls": sendEach, "renewals": sendAsRenewals} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb := redistest.Start(t).Client(t)
			tr := transportOn(t, rdb, Config{})
			var got []int64
			for _, r := range send(t.Context(), tr, slices.Repeat([]script.Call{increment, decrement}, n)) {
				require.NoError(t, r.Err)
				require.False(t, r.Resent, "a missing lock would count as released")
				got = append(got, r.Val.(int64))
			}
			slices.Sort(got)
			require.Equal(t, want, got)
			if name == "renewals" { // they are one batch
				require.Contains(t, rdb.Info(t.Context(), "commandstats").Val(), "cmdstat_eval:calls=2,", "one source for each script")
			}
		})
	}
}

// Otherwise each retry would hide a backlog, and let new work join it.
func TestRetryAfterNoScriptKeepsTheAgeOfTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &slowServer{release: make(chan struct{})}
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"})
		defer rdb.Close()
		rdb.AddHook(slow)
		tr, call := New(opaque{rdb}, Config{}), script.NewCall(echo, []string{"key"}, "1")
		var calls sync.WaitGroup
		defer calls.Wait()
		defer close(slow.release)
		send := func(f form) {
			calls.Go(func() { assert.NoError(t, tr.send(t.Context(), &call, echo.Text(false), f).err) })
		}
		for range 2 * maxConns * usualBatchSize {
			send(byHash)
		}
		time.Sleep(time.Second)
		send(bySharedSource)
		synctest.Wait()

		s := tr.defaultServer
		s.mu.Lock()
		defer s.mu.Unlock()
		assert.True(t, s.batches.byClass[plain].waiting[0].goesFirst)
		assert.True(t, s.isBackloggedLocked(time.Now(), plain))
	})
}

// A retry can overtake the batch for which a connection is being opened. That batch is then a follower, and is reused.
func TestConnectionIsCountedForTheClassThatAskedForIt(t *testing.T) {
	t.Parallel()
	tr := transportOn(t, redistest.Start(t).Client(t), Config{})
	s, overtaken := tr.defaultServer, &batch{class: plain, mayOpen: true}
	s.mu.Lock()
	s.openInBackgroundLocked(time.Now(), overtaken)
	*overtaken = batch{class: replicated}
	s.mu.Unlock()

	redistest.Eventually(t, func() bool { return s.conns.opensEnded.Load() == 1 }, "the connection is opened")
	s.mu.Lock()
	defer s.mu.Unlock()
	require.Zero(t, s.conns.opening)
}

// A new client repeats all grants that it has sent before it counted the replicas.
func TestGrantThatIsRepeatedWithWaitSendsItsSourceOnlyAfterNoScript(t *testing.T) {
	t.Parallel()
	for name, wantSources := range map[string]int{"same server": 0, "new primary": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, source := redistest.Start(t), increment.Script.Source()
			server.StartReplica(t)
			require.NoError(t, server.Client(t).ScriptLoad(t.Context(), source).Err())
			proxy := faultproxy.New(t, server.Addr())
			var hashes, sources, waits atomic.Int32
			lacksScript := func(cmd []string) bool {
				if cmd[0] == "eval" && strings.HasPrefix(source, cmd[1]) {
					sources.Add(1)
				}
				if cmd[0] == "wait" {
					waits.Add(1)
				}
				return cmd[0] == "evalsha" && hashes.Add(1) == 2 && wantSources > 0
			}
			proxy.Add(faultproxy.Rule{Match: lacksScript, Do: faultproxy.Refusal("NOSCRIPT No matching script")})
			rdb := server.Client(t, func(o *redis.Options) { o.Addr = proxy.Addr() })
			cfg := Config{Replicas: Replicas{Mode: KnownReplicas}}

			r := transportOn(t, rdb, cfg).Once(t.Context(), increment.Replicated(func(any) bool { return true }))
			require.EqualValues(t, 2, r.Val, "it has run twice; %v", r.Err)
			require.True(t, r.Resent)
			require.EqualValues(t, wantSources, sources.Load())
			require.EqualValues(t, 2, hashes.Load())
			require.GreaterOrEqual(t, int(waits.Load()), 1+wantSources, "each repeat has a WAIT")
		})
	}
}
