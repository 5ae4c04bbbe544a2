package transport_test

// These tests check the undocumented behavior of go-redis that holdfast relies on. They run no holdfast code, so a
// failure after an upgrade names what has changed. The comment of each test names the file to revisit.
//
// No test may wait for a connection of a full pool: go-redis reuses the timers of that wait, also across bubbles.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// route.go chooses a pool by sending a command alone or in a pipeline.
func TestGoRedisKeepsSeparatePoolsForCommandsAndPipelines(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.client(redis.Options{})
		require.NoError(t, sendPiped(t.Context(), rdb, onceCmd("ping")))
		require.Equal(t, poolCounts{pipeOpen: 1, pipeIdle: 1}, countPools(rdb))
		require.NoError(t, sendAlone(t.Context(), rdb, onceCmd("ping")))
		occupy(rdb, sendPiped, 2) // the second one dials, although the main pool has an idle connection
		require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1, pipeOpen: 2}, countPools(rdb))
	})
}

// pool.go computes the size of the pipeline pool, and predicts from PoolStats when a pipeline uses the main pool.
func TestGoRedisPipelineUsesMainPoolWhenItsOwnIsFull(t *testing.T) {
	for option, size := range map[int]uint32{0: redis.DefaultPipelinePoolSize, 2: 2} {
		runWithFakeRedis(t, fmt.Sprint("PipelinePoolSize=", option), func(t *testing.T, f *fakeRedis) {
			rdb, began := f.client(redis.Options{PipelinePoolSize: option}), time.Now()
			occupy(rdb, sendPiped, size)
			require.Equal(t, poolCounts{pipeOpen: size}, countPools(rdb))
			require.NoError(t, sendPiped(t.Context(), rdb, onceCmd("ping")))
			require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1, pipeOpen: size}, countPools(rdb))
			require.Zero(t, time.Since(began))
		})
	}
}

// pool.go takes missing PipelineStats to mean that pipelines use the main pool.
func TestGoRedisHasNoPipelineStatsWithoutPipelinePool(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		require.NotNil(t, f.client(redis.Options{}).PoolStats().PipelineStats)
		rdb := f.client(redis.Options{PipelinePoolSize: -1})
		require.NoError(t, sendPiped(t.Context(), rdb, onceCmd("ping")))
		require.Nil(t, rdb.PoolStats().PipelineStats)
		require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1}, countPools(rdb))
	})
}

// pool.go sends a pipeline when the application has filled the main pool.
func TestGoRedisPipelineConnectsWhenMainPoolIsFull(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.client(redis.Options{PoolSize: 1})
		occupy(rdb, sendAlone, 1)
		occupy(rdb, sendPiped, 2)
		require.Equal(t, poolCounts{mainOpen: 1, pipeOpen: 2}, countPools(rdb))
	})
}

// pool.go counts MaxActiveConns against the main pool only.
func TestGoRedisMaxActiveConnsLimitsOnlyMainPool(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.client(redis.Options{PoolSize: 5, MaxActiveConns: 1})
		occupy(rdb, sendAlone, 1)
		require.ErrorIs(t, sendAlone(t.Context(), rdb, onceCmd("ping")), redis.ErrPoolExhausted)
		occupy(rdb, sendPiped, 2)
		require.Equal(t, poolCounts{mainOpen: 1, pipeOpen: 2}, countPools(rdb))
	})
}

// write.go borrows a connection of the main pool for a pipeline.
func TestGoRedisWatchWithoutKeysSendsNothingAndUsesMainPool(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.client(redis.Options{})
		require.NoError(t, sendAlone(t.Context(), rdb, onceCmd("ping")))
		before := len(f.seen(""))
		require.NoError(t, rdb.Watch(t.Context(), func(tx *redis.Tx) error {
			_, err := tx.Pipelined(t.Context(), func(pipe redis.Pipeliner) error { return pipe.Process(t.Context(), onceCmd("ping")) })
			return err
		}))
		require.Len(t, f.seen(""), before+1)
		require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1}, countPools(rdb))
	})
}

// discard.go counts the attempts to connect, also those that fail.
func TestGoRedisCountsEachDialAsAMiss(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.client(redis.Options{DialerRetries: 1})
		for range 2 {
			require.NoError(t, sendAlone(t.Context(), rdb, onceCmd("ping")))
		}
		f.onDial = dropDial
		require.Error(t, sendPiped(expiring(t), rdb, onceCmd("ping")))
		require.EqualValues(t, 1, rdb.PoolStats().Misses)
		require.EqualValues(t, 1, rdb.PoolStats().PipelineStats.Misses)
		time.Sleep(time.Minute) // for the dial to end
	})
}

// conns.go and route.go keep a connection of the main pool for a pipeline while the server refuses new connections.
func TestGoRedisPipelineUsesMainPoolAfterFailingToConnect(t *testing.T) {
	for name, refuse := range map[string]func(*fakeRedis){
		"dial":      func(f *fakeRedis) { f.onDial = refuseDial },
		"handshake": func(f *fakeRedis) { f.script("hello", hangUp) },
	} {
		runWithFakeRedis(t, name, func(t *testing.T, f *fakeRedis) {
			rdb := f.client(redis.Options{DialerRetries: 1})
			require.NoError(t, sendAlone(t.Context(), rdb, onceCmd("ping")))
			refuse(f)
			require.NoError(t, sendPiped(t.Context(), rdb, onceCmd("ping")))
			require.Len(t, f.seen("dial"), 2)
			require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1}, countPools(rdb))
		})
	}
}

// conns.go opens a connection in the background with a HELLO, which a proxy may reject.
func TestGoRedisPipelinedHelloLeavesAnIdleConnection(t *testing.T) {
	for name, reply := range map[string]string{"accepted": helloReply, "rejected": "-ERR unknown command"} {
		runWithFakeRedis(t, name, func(t *testing.T, f *fakeRedis) {
			rdb := f.client(redis.Options{})
			f.script("hello", reply, reply) // the first is that of the handshake
			require.Equal(t, name == "accepted", sendPiped(t.Context(), rdb, onceCmd("hello")) == nil)
			require.Equal(t, poolCounts{pipeOpen: 1, pipeIdle: 1}, countPools(rdb))
			require.NoError(t, sendPiped(t.Context(), rdb, onceCmd("ping")))
			require.Len(t, f.seen("dial"), 1)
		})
	}
}

// discard.go closes idle connections with such an argument, one for each command.
func TestGoRedisClosesOneConnectionForAnUnencodableArgument(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb, errEncode := f.client(redis.Options{}), errors.New("unencodable")
		arg := marshalFunc(func() error { return errEncode })
		occupy(rdb, sendAlone, 2)
		occupy(rdb, sendPiped, 2)
		synctest.Sleep(busyTime)
		require.ErrorIs(t, sendAlone(t.Context(), rdb, onceCmd("ping", arg)), errEncode)
		require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1, pipeOpen: 2, pipeIdle: 2}, countPools(rdb))
		require.ErrorIs(t, sendPiped(t.Context(), rdb, onceCmd("ping", arg)), errEncode)
		require.Equal(t, poolCounts{mainOpen: 1, mainIdle: 1, pipeOpen: 1, pipeIdle: 1}, countPools(rdb))
		require.Len(t, f.seen("close"), 2)
		require.Empty(t, f.seen("ping"))
	})
}

// discard.go takes a timeout with an OpError for that of an established connection.
func TestGoRedisStripsOpErrorOnlyFromHandshakeTimeout(t *testing.T) {
	for silentAt, hasOpError := range map[string]bool{"hello": false, "ping": true} {
		runWithFakeRedis(t, silentAt, func(t *testing.T, f *fakeRedis) {
			f.script(silentAt, noReply)
			err := sendAlone(slidingDeadline{t.Context()}, f.client(redis.Options{ContextTimeoutEnabled: true}), onceCmd("ping"))
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
			require.Equal(t, hasOpError, errors.As(err, new(*net.OpError)))
		})
	}
}

// discard.go can't tell this timeout of an inline command from that of a read by its OpError.
func TestGoRedisHandshakeTimeoutAtFixedDeadlineKeepsOpError(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		f.script("hello", noReply)
		err := sendAlone(expiring(t), f.client(redis.Options{ContextTimeoutEnabled: true}), onceCmd("ping"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.ErrorAs(t, err, new(*net.OpError))
		require.NotErrorIs(t, err, context.DeadlineExceeded)
	})
}

// command.go counts the writes of a command in the MarshalBinary of an argument.
func TestGoRedisMarshalsAnArgumentOncePerWrite(t *testing.T) {
	for how, send := range map[string]sendFunc{"alone": sendAlone, "pipeline": sendPiped} {
		for name, tc := range map[string]struct {
			isCluster bool
			setUp     func(*fakeRedis)
			writes    int
		}{
			"reply":              {false, func(*fakeRedis) {}, 1},
			"lost reply":         {false, func(f *fakeRedis) { f.script("evalsha", hangUp) }, 1},
			"refused":            {false, func(f *fakeRedis) { f.onDial = refuseDial }, 0},
			"cluster reply":      {true, func(*fakeRedis) {}, 1},
			"cluster lost reply": {true, func(f *fakeRedis) { f.script("evalsha", hangUp) }, 1},
			"cluster redirect":   {true, func(f *fakeRedis) { f.script("evalsha", movedToB) }, 2},
		} {
			runWithFakeRedis(t, how+"/"+name, func(t *testing.T, f *fakeRedis) {
				tc.setUp(f)
				cmd := tracedEvalSha()
				_ = send(t.Context(), f.anyClient(tc.isCluster), cmd) // only the counts matter
				require.Len(t, f.seen("evalsha"), tc.writes)
				require.Equal(t, tc.writes, strings.Count(strings.Join(cmd.calls, " "), "write"))
			})
		}
	}
}

// command.go tells from this order whether an error is the reply to the latest write.
func TestGoRedisCallsNoRetryAfterEachFailureAndSetErrAfterHooks(t *testing.T) {
	for name, tc := range map[string]struct {
		evalsha, hello []string
		want           string
	}{
		"success":           {nil, nil, "write hook write hook SetErr"},
		"lost reply":        {[]string{hangUp}, nil, "write NoRetry hook write hook SetErr"},
		"error replies":     {[]string{"-LOADING wait", "-NOSCRIPT no"}, nil, "write NoRetry hook write NoRetry hook SetErr"},
		"refused handshake": {[]string{hangUp}, []string{helloReply, hangUp}, "write NoRetry hook NoRetry hook SetErr"},
	} {
		runWithFakeRedis(t, name, func(t *testing.T, f *fakeRedis) {
			f.script("evalsha", tc.evalsha...)
			f.script("hello", tc.hello...)
			rdb, cmd := f.client(redis.Options{}), tracedEvalSha()
			rdb.AddHook(sendTwiceHook{})
			_ = sendAlone(t.Context(), rdb, cmd) // only the calls matter
			require.Equal(t, tc.want, strings.Join(cmd.calls, " "))
		})
	}
}

// command.go takes an error for the reply to a write only if NoRetry was called at most once in between.
func TestGoRedisSetsEachReplyBeforeASecondNoRetry(t *testing.T) {
	for name, tc := range map[string]struct {
		isCluster bool
		send      sendFunc
		replies   []string
		want      string
	}{
		"pipeline":         {false, sendPiped, []string{"-LOADING wait"}, "write SetErr NoRetry"},
		"cluster":          {true, sendAlone, []string{movedToB, "-LOADING wait"}, "write NoRetry SetErr write NoRetry SetErr NoRetry SetErr"},
		"cluster pipeline": {true, sendPiped, []string{movedToB, "-LOADING wait"}, "write SetErr write SetErr NoRetry"},
	} {
		runWithFakeRedis(t, name, func(t *testing.T, f *fakeRedis) {
			f.script("evalsha", tc.replies...)
			cmd := tracedEvalSha()
			require.EqualError(t, tc.send(t.Context(), f.anyClient(tc.isCluster), cmd), "LOADING wait")
			require.Equal(t, tc.want, strings.Join(cmd.calls, " "))
		})
	}
}

// command.go recognizes the error of an earlier attempt, which says nothing about the latest write.
func TestGoRedisBrokenPipelineKeepsErrorOfEarlierAttempt(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		f.script("get", "-LOADING wait")
		f.script("ping", "+PONG", hangUp)
		rdb, first, second := f.client(redis.Options{}), onceCmd("ping"), onceCmd("get", keyOnA)
		earlier := sendPiped(t.Context(), rdb, first, second)
		require.EqualError(t, earlier, "LOADING wait")
		require.ErrorIs(t, sendPiped(t.Context(), rdb, first, second), io.EOF)
		require.ErrorIs(t, second.Err(), earlier)
	})
}

// timeout.go gives each read and write its own timeout, with a context whose deadline moves.
func TestGoRedisAsksForDeadlineBeforeEachReadAndWrite(t *testing.T) {
	for how, send := range map[string]sendFunc{"alone": sendAlone, "pipeline": sendPiped} {
		runWithFakeRedis(t, how, func(t *testing.T, f *fakeRedis) {
			f.delay = ctxTimeout - time.Nanosecond
			rdb, ctx, began := f.client(redis.Options{ContextTimeoutEnabled: true}), slidingDeadline{t.Context()}, time.Now()
			require.NoError(t, send(ctx, rdb, onceCmd("ping")))
			require.Greater(t, time.Since(began), 2*ctxTimeout, "the handshake takes several round trips")

			f.script("ping", noReply)
			began = time.Now()
			require.ErrorIs(t, send(ctx, rdb, onceCmd("ping")), os.ErrDeadlineExceeded)
			require.Equal(t, ctxTimeout, time.Since(began))
		})
	}
}

// timeout.go takes a bare context error to mean that nothing was sent.
func TestGoRedisReturnsBareContextErrorWhileDialing(t *testing.T) {
	for how, send := range map[string]sendFunc{"alone": sendAlone, "pipeline": sendPiped} {
		runWithFakeRedis(t, how, func(t *testing.T, f *fakeRedis) {
			f.onDial = dropDial
			rdb := f.client(redis.Options{ContextTimeoutEnabled: true})
			require.Equal(t, context.DeadlineExceeded, send(expiring(t), rdb, onceCmd("ping")))
			require.Same(t, context.Canceled, send(canceledAfter(t, ctxTimeout), rdb, onceCmd("ping")))
		})
	}
}

// timeout.go must compare context errors with ==, because after a read's timeout the command may have run.
func TestGoRedisReadTimeoutAtFixedDeadlineMatchesContextErrorButIsNotBare(t *testing.T) {
	for how, send := range map[string]sendFunc{"alone": sendAlone, "pipeline": sendPiped} {
		runWithFakeRedis(t, how, func(t *testing.T, f *fakeRedis) {
			f.script("ping", noReply, noReply)
			rdb := f.client(redis.Options{ContextTimeoutEnabled: true})
			fixed := send(expiring(t), rdb, onceCmd("ping"))
			sliding := send(slidingDeadline{canceledAfter(t, ctxTimeout/2)}, rdb, onceCmd("ping"))
			for _, err := range []error{fixed, sliding} {
				require.ErrorIs(t, err, os.ErrDeadlineExceeded)
				require.ErrorAs(t, err, new(*net.OpError))
				require.NotErrorIs(t, err, context.Canceled)
			}
			require.ErrorIs(t, fixed, context.DeadlineExceeded)
			require.NotErrorIs(t, sliding, context.DeadlineExceeded)
		})
	}
}

// timeout.go cancels an attempt to limit dialing, and still expects the reply to a command that was sent.
func TestGoRedisCancellationDoesNotInterruptARead(t *testing.T) {
	for how, send := range map[string]sendFunc{"alone": sendAlone, "pipeline": sendPiped} {
		runWithFakeRedis(t, how, func(t *testing.T, f *fakeRedis) {
			rdb, ctx := f.client(redis.Options{ContextTimeoutEnabled: true}), canceledAfter(t, busyTime/2)
			require.NoError(t, send(ctx, rdb, onceCmd("busy")))
			require.Error(t, ctx.Err())
		})
	}
}

// timeout.go gives up on a slow dial, and leaves its connection to the next attempt.
func TestGoRedisDialOutlivesItsCaller(t *testing.T) {
	for how, send := range map[string]sendFunc{"alone": sendAlone, "pipeline": sendPiped} {
		runWithFakeRedis(t, how, func(t *testing.T, f *fakeRedis) {
			f.onDial = func(ctx context.Context, _ string) error {
				time.Sleep(2 * ctxTimeout)
				return ctx.Err()
			}
			rdb := f.client(redis.Options{ContextTimeoutEnabled: true})
			require.ErrorIs(t, send(expiring(t), rdb, onceCmd("ping")), context.DeadlineExceeded)
			time.Sleep(2 * ctxTimeout)
			require.NoError(t, send(t.Context(), rdb, onceCmd("ping")))
			require.Len(t, f.seen("dial"), 1)
		})
	}
}

// server.go looks up the node of a key without blocking.
func TestGoRedisMasterForKeyWithCanceledContextUsesOnlyLoadedSlotMap(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.cluster()
		_, err := rdb.MasterForKey(canceled(t), keyOnA)
		require.ErrorIs(t, err, context.Canceled)
		require.Empty(t, f.seen(""))

		_, err = rdb.MasterForKey(t.Context(), keyOnA)
		require.NoError(t, err)
		before := f.seen("")
		node, err := rdb.MasterForKey(canceled(t), keyOnA)
		require.NoError(t, err)
		require.Equal(t, addrA, node.Options().Addr)
		require.Equal(t, before, f.seen(""))
	})
}

// transport.go checks for a closed client with a command that must not be sent.
func TestGoRedisCommandWithCanceledContextDoesNoIO(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.client(redis.Options{})
		for range 2 { // without a connection, and with an idle one
			before := f.seen("")
			require.ErrorIs(t, rdb.Exists(canceled(t), keyOnA).Err(), context.Canceled)
			require.Equal(t, before, f.seen(""))
			require.NoError(t, rdb.Ping(t.Context()).Err())
		}
	})
}

// transport.go expects ErrClosed from that command, which it sends to a node on a cluster.
func TestGoRedisReportsClosedClientBeforeCanceledContext(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb, cluster := f.client(redis.Options{}), f.cluster()
		require.NoError(t, rdb.Close())
		require.ErrorIs(t, rdb.Exists(canceled(t), keyOnA).Err(), redis.ErrClosed)

		require.NoError(t, sendAlone(t.Context(), cluster, onceCmd("get", keyOnA)))
		require.NoError(t, cluster.Close())
		node, err := cluster.MasterForKey(canceled(t), keyOnA)
		require.NoError(t, err)
		require.ErrorIs(t, node.Exists(canceled(t), keyOnA).Err(), redis.ErrClosed)
	})
}

// closed.go sends such a command again.
func TestGoRedisReportsConnectionClosedInItsHandshakeAsClosedClientBeforeAnyWrite(t *testing.T) {
	for name, send := range map[string]sendFunc{"alone": sendAlone, "piped": sendPiped} {
		runWithFakeRedis(t, "provider/"+name, func(t *testing.T, f *fakeRedis) {
			var provider redistest.FailingProvider
			provider.Fail(1)
			rdb, cmd := f.client(redis.Options{StreamingCredentialsProvider: &provider, PipelinePoolSize: -1}), tracedEvalSha()
			require.ErrorIs(t, send(t.Context(), rdb, cmd), redis.ErrClosed)
			require.NotContains(t, cmd.calls, "write")
			require.NoError(t, send(t.Context(), rdb, onceCmd("ping")))
		})
		runWithFakeRedis(t, "sentinel/"+name, func(t *testing.T, f *fakeRedis) {
			rdb := closedAtEnd(t, redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: "master", SentinelAddrs: []string{sentinelA}, Dialer: f.dial, PipelinePoolSize: -1,
			}))
			require.NoError(t, rdb.Subscribe(t.Context(), "channel").Close()) // it now knows the first primary
			synctest.Wait()
			f.afterRead = busyTime
			cmd, sent := tracedEvalSha(), make(chan error)
			go func() { sent <- send(t.Context(), rdb, cmd) }()
			synctest.Wait()
			f.afterRead = 0
			f.script(askForMaster, "*2\r\n+127.0.0.1\r\n+2")
			require.NoError(t, rdb.Ping(t.Context()).Err())
			require.ErrorIs(t, <-sent, redis.ErrClosed)
			require.NotContains(t, cmd.calls, "write")
		})
	}
}

// closed.go doesn't take that error for proof that a command hasn't run.
func TestGoRedisClusterPipelineKeepsErrClosedOfEarlierAttemptAfterAWrite(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		var provider redistest.FailingProvider
		rdb := closedAtEnd(t, redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: []string{addrA}, Dialer: f.dial, StreamingCredentialsProvider: &provider, PipelinePoolSize: -1, ConnMaxLifetime: time.Nanosecond,
		}))
		require.NoError(t, sendAlone(t.Context(), rdb, onceCmd("get", keyOnA)))
		time.Sleep(time.Second) // its connection expires
		provider.Fail(1)
		f.script("evalsha", noReply, hangUp)
		first, second := tracedEvalSha(), tracedEvalSha()
		require.ErrorIs(t, sendPiped(t.Context(), rdb, first, second), io.EOF)
		require.Len(t, f.seen("evalsha"), 2)
		require.ErrorIs(t, second.Err(), redis.ErrClosed)
	})
}

// transport.go gets no ErrClosed from the lookup of that node if the slot map was never loaded.
func TestGoRedisReportsCanceledContextBeforeClosedClusterWithoutSlotMap(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.cluster()
		require.NoError(t, rdb.Close())
		_, err := rdb.MasterForKey(canceled(t), keyOnA)
		require.Same(t, context.Canceled, err)
	})
}

// pubsub/link.go connects with its first command, and then uses only a canceled context.
func TestGoRedisPubSubUsesItsConnectionDespiteCanceledContext(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		ps := f.client(redis.Options{ContextTimeoutEnabled: true}).Subscribe(t.Context())
		require.Empty(t, f.seen(""))
		for _, ctx := range []context.Context{t.Context(), canceled(t)} {
			require.NoError(t, ps.Subscribe(ctx, "channel"))
			msg, err := ps.Receive(canceled(t))
			require.NoError(t, err)
			require.IsType(t, &redis.Subscription{}, msg)
		}
	})
}

// pubsub/link.go prevents a reconnect with a canceled context. That works only if the dialer respects its context.
func TestGoRedisPubSubReconnectsWithContextOfCaller(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		f.script("subscribe", hangUp)
		ps := f.client(redis.Options{}).Subscribe(t.Context(), "channel")
		_, err := ps.Receive(canceled(t))
		require.Error(t, err)
		require.ErrorIs(t, ps.Ping(canceled(t)), context.Canceled)
		time.Sleep(time.Minute)
		require.Len(t, f.seen("hello"), 1)
	})
}

// sentinel_timeout.go replaces the context's error in a dial hook, so that go-redis chooses another sentinel.
func TestGoRedisKeepsSilentSentinelOnlyAfterContextError(t *testing.T) {
	for name, isReplaced := range map[string]bool{"context error": false, "I/O timeout": true} {
		runWithFakeRedis(t, name, func(t *testing.T, f *fakeRedis) {
			rdb := f.failoverWithSilentSentinel()
			if isReplaced {
				rdb.AddHook(ioTimeoutHook{})
			}
			err := sendPiped(t.Context(), rdb, onceCmd("ping")) // the pipeline pool has yet to dial
			require.Equal(t, isReplaced, err == nil, "error: %v", err)
			require.Equal(t, isReplaced, slices.Contains(f.seen(askForMaster), sentinelB))
		})
	}
}

// sentinel_timeout.go calls the dialer twice for a client without that hook.
func TestGoRedisFailoverDialerDropsSilentSentinelAndThenChoosesAnother(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		o := f.failoverWithSilentSentinel().Options()
		_, err := o.Dialer(ioTimeoutContext{expiring(t)}, o.Network, o.Addr)
		require.ErrorContains(t, err, allSentinelsText)
		conn, err := o.Dialer(ioTimeoutContext{expiring(t)}, o.Network, o.Addr)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.Contains(t, f.seen(askForMaster), sentinelB)
	})
}

// sentinel.go recognizes this error by its text, and reads the error of each sentinel from it.
func TestGoRedisSaysAllSentinelsAreUnreachableAndWrapsTheirErrors(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		f.script(askForMaster, nilReply, "-NOAUTH Authentication required.")
		err := sendAlone(t.Context(), f.failover(1), onceCmd("ping"))
		require.ErrorContains(t, err, allSentinelsText)
		require.ErrorIs(t, err, redis.Nil, "a sentinel doesn't know the master")
		require.True(t, redis.IsAuthError(err))
		var perSentinel interface{ Unwrap() []error }
		require.ErrorAs(t, err, &perSentinel)
		require.Len(t, perSentinel.Unwrap(), 2)
	})
}

// unwrap.go recognizes a failover client by its address.
func TestGoRedisFailoverClientHasPlaceholderAddress(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.failover(1)
		require.Equal(t, "FailoverClient", rdb.Options().Addr)
		require.NoError(t, rdb.Ping(t.Context()).Err())
		require.Equal(t, "FailoverClient", rdb.Options().Addr)
	})
}

// unwrap.go finds a cluster client or a ring behind a wrapper by this text.
func TestGoRedisWatchRequiresAKeyOnlyWithShards(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		watch := func(rdb redis.UniversalClient) error {
			return rdb.Watch(canceled(t), func(*redis.Tx) error { return nil })
		}
		ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": addrA}, Dialer: f.dial})
		defer ring.Close()
		require.ErrorContains(t, watch(ring), "requires at least one key")
		require.ErrorContains(t, watch(f.cluster()), "requires at least one key")
		require.NoError(t, watch(f.client(redis.Options{})))
		require.Empty(t, f.seen(""))
	})
}

// write.go sends commands as they are. A COMMAND before them would wait for a random node, which may be frozen.
func TestGoRedisClusterSendsNoCOMMAND(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.cluster()
		require.NoError(t, sendAlone(t.Context(), rdb, onceCmd("evalsha", "sha", 1, keyOnA)))
		require.NoError(t, sendPiped(t.Context(), rdb, onceCmd("evalsha", "sha", 1, keyOnA)))
		require.Empty(t, f.seen("command"))
	})
}

// cluster.go must choose the node for its query for sharded pub/sub itself, because another node may be frozen.
func TestGoRedisClusterRoutesShardNumSubToAnyNodeDespiteFirstKeyPos(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		rdb := f.cluster()
		for range manyDraws {
			cmd := onceCmd("pubsub", "shardnumsub", keyOnA)
			cmd.SetFirstKeyPos(2)
			require.NoError(t, sendAlone(t.Context(), rdb, cmd))
		}
		require.Equal(t, []string{addrA, addrB}, f.serversOf("pubsub"))
	})
}

// write.go clears the context's error from the commands that have a value.
func TestGoRedisCanceledClusterPipelineSetsErrorButKeepsValue(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		f.script("get", movedToB)
		answered, moved := onceCmd("busy", keyOnA), onceCmd("get", keyOnA)
		require.Error(t, sendPiped(canceledAfter(t, busyTime/2), f.cluster(), answered, moved))
		require.Same(t, context.Canceled, answered.Err())
		require.Equal(t, "OK", answered.Val())
		require.Nil(t, moved.Val())
	})
}

// slotmap.go can't get past a frozen node by starting further loads.
func TestGoRedisConcurrentSlotMapLoadsShareOneQuery(t *testing.T) {
	withFakeRedis(t, func(t *testing.T, f *fakeRedis) {
		f.script("cluster", slices.Repeat([]string{noReply}, manyDraws)...)
		rdb := f.cluster()
		for range manyDraws {
			go func() { _, _ = rdb.MasterForKey(t.Context(), "") }() // ends when the client is closed
		}
		require.Len(t, f.seen("cluster"), 1)
	})
}

// internal/conn/dial/scheme.go builds the errors of a first read so that they survive this.
func TestGoRedisUnwrapsHandshakeErrorOnce(t *testing.T) {
	plain := errors.New("plain")
	wrapped, joined := fmt.Errorf("hint: %w", plain), fmt.Errorf("%w (%w)", io.EOF, plain)
	for name, tc := range map[string]struct{ read, want error }{
		"plain":         {plain, plain},
		"wrapped twice": {fmt.Errorf("outer: %w", wrapped), wrapped},
		"two causes":    {joined, joined},
	} {
		runWithFakeRedis(t, name, func(t *testing.T, f *fakeRedis) {
			f.readErr = tc.read
			for _, send := range []sendFunc{sendAlone, sendPiped} {
				require.Same(t, tc.want, send(t.Context(), f.client(redis.Options{}), onceCmd("ping")))
			}
		})
	}
}

const (
	// No socket is opened for these addresses. go-redis would look up a host name.
	addrA, addrB         = "127.0.0.1:1", "127.0.0.1:2"
	sentinelA, sentinelB = "127.0.0.1:3", "127.0.0.1:4"
	keyOnA               = "b" // in slot 3300

	askForMaster     = "sentinel get-master-addr-by-name"
	allSentinelsText = "all sentinels specified in configuration are unreachable"

	helloReply = "%1\r\n+proto\r\n:3"
	nilReply   = "_"
	movedToB   = "-MOVED 3300 " + addrB
	noReply    = "no reply"
	hangUp     = "hang up"

	busyTime   = time.Second // how long the command "busy" takes
	ctxTimeout = time.Second // shorter than the timeouts of go-redis
	manyDraws  = 64          // so many random choices between two nodes never all agree
)

// fakeRedis is any number of RESP3 servers behind net.Pipe. Set its first four fields while the clients are idle.
type fakeRedis struct {
	onDial  func(ctx context.Context, addr string) error
	delay   time.Duration // of each round trip
	readErr error         // the result of every read of a client
	// afterRead is how long a new connection holds back what it has read.
	afterRead time.Duration

	t       *testing.T
	mu      sync.Mutex
	events  []fakeEvent
	scripts map[string][]string
}

// fakeEvent is a command, "dial" or "close".
type fakeEvent struct{ addr, text string }

// withFakeRedis runs test in a bubble, which fails if a goroutine remains.
func withFakeRedis(t *testing.T, test func(*testing.T, *fakeRedis)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) }) // Close doesn't wait for the dials and reloads of go-redis
		test(t, &fakeRedis{t: t, scripts: map[string][]string{}})
	})
}

func runWithFakeRedis(t *testing.T, name string, test func(*testing.T, *fakeRedis)) {
	t.Run(name, func(t *testing.T) { withFakeRedis(t, test) })
}

func closedAtEnd[C io.Closer](t *testing.T, c C) C {
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (f *fakeRedis) client(o redis.Options) *redis.Client {
	o.Addr, o.Dialer = addrA, f.dial
	return closedAtEnd(f.t, redis.NewClient(&o))
}

func (f *fakeRedis) cluster() *redis.ClusterClient {
	o := &redis.ClusterOptions{Addrs: []string{addrA, addrB}, Dialer: f.dial, PoolSize: manyDraws}
	return closedAtEnd(f.t, redis.NewClusterClient(o))
}

func (f *fakeRedis) anyClient(isCluster bool) redis.UniversalClient {
	if isCluster {
		return f.cluster()
	}
	return f.client(redis.Options{})
}

func (f *fakeRedis) failover(dialerRetries int) *redis.Client {
	return closedAtEnd(f.t, redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "master", SentinelAddrs: []string{sentinelA, sentinelB}, Dialer: f.dial,
		DialerRetries: dialerRetries, DialTimeout: ctxTimeout, ContextTimeoutEnabled: true,
	}))
}

// failoverWithSilentSentinel returns a client that has chosen sentinelA, which then can no longer be reached.
func (f *fakeRedis) failoverWithSilentSentinel() *redis.Client {
	dropDialsTo := func(silent string) {
		synctest.Wait()
		f.onDial = func(ctx context.Context, addr string) error {
			if addr == silent {
				return dropDial(ctx, addr)
			}
			return nil
		}
	}
	dropDialsTo(sentinelB)
	rdb := f.failover(5)
	require.NoError(f.t, rdb.Ping(f.t.Context()).Err())
	time.Sleep(time.Minute) // until go-redis has stopped dialing sentinelB
	dropDialsTo(sentinelA)
	f.script(askForMaster, hangUp) // ends the only connection for queries to sentinelA
	return rdb
}

func refuseDial(context.Context, string) error { return errors.New("connection refused") }

func dropDial(ctx context.Context, _ string) error {
	<-ctx.Done()
	return &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
}

// script sets the replies to the next commands that start with prefix.
func (f *fakeRedis) script(prefix string, replies ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scripts[prefix] = replies
}

// seen waits until all goroutines block, and returns the server of each event that starts with prefix.
func (f *fakeRedis) seen(prefix string) (addrs []string) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.events {
		if strings.HasPrefix(e.text, prefix) {
			addrs = append(addrs, e.addr)
		}
	}
	return addrs
}

// serversOf is seen, sorted and without duplicates.
func (f *fakeRedis) serversOf(prefix string) []string {
	return slices.Compact(slices.Sorted(slices.Values(f.seen(prefix))))
}

// record records an event, and returns the reply if it is a command.
func (f *fakeRedis) record(addr, text string) (reply string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, fakeEvent{addr, text})
	for prefix, replies := range f.scripts {
		if strings.HasPrefix(text, prefix) && len(replies) > 0 {
			f.scripts[prefix] = replies[1:]
			return replies[0]
		}
	}
	const slots = "*3\r\n:%d\r\n:%d\r\n*2\r\n$9\r\n127.0.0.1\r\n:%d"
	switch name, _, _ := strings.Cut(text, " "); {
	case name == "hello":
		return helloReply
	case name == "subscribe":
		return ">3\r\n$9\r\nsubscribe\r\n$7\r\nchannel\r\n:1"
	case text == "cluster slots":
		return fmt.Sprintf("*2\r\n"+slots+"\r\n"+slots, 0, 8191, 1, 8192, 16383, 2)
	case strings.HasPrefix(text, askForMaster):
		return "*2\r\n+127.0.0.1\r\n+1"
	case name == "client", name == "cluster":
		return "-ERR unknown subcommand"
	case name == "command", name == "sentinel":
		return "*0"
	}
	return "+OK"
}

func (f *fakeRedis) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	f.record(addr, "dial")
	err := ctx.Err()
	if err == nil && f.onDial != nil {
		err = f.onDial(ctx, addr)
	}
	if err != nil {
		return nil, err
	}
	client, server := net.Pipe()
	go f.serve(server, addr)
	return fakeConn{client, f.readErr, f.afterRead}, nil
}

// serve replies to commands, whose arguments must be neither empty nor contain white space.
func (f *fakeRedis) serve(conn net.Conn, addr string) {
	defer f.record(addr, "close")
	defer conn.Close()
	for r := bufio.NewReader(conn); ; {
		var n int
		if _, err := fmt.Fscanf(r, "*%d\n", &n); err != nil {
			return
		}
		args := make([]string, n)
		for i := range args {
			if _, err := fmt.Fscanf(r, "$%d\n%s\n", &n, &args[i]); err != nil {
				return
			}
		}
		reply := f.record(addr, strings.Join(args, " "))
		if args[0] == "busy" {
			time.Sleep(busyTime)
		} else if r.Buffered() == 0 {
			time.Sleep(f.delay)
		}
		if reply == hangUp {
			return
		}
		if reply != noReply {
			_, _ = io.WriteString(conn, reply+"\r\n") // the next read fails too
		}
	}
}

type fakeConn struct {
	net.Conn
	readErr   error
	afterRead time.Duration
}

func (c fakeConn) Read(p []byte) (int, error) {
	if c.readErr != nil {
		return 0, c.readErr
	}
	defer time.Sleep(c.afterRead)
	return c.Conn.Read(p)
}

// SetReadDeadline succeeds after the server has hung up, as it does on a socket but not on a pipe.
func (c fakeConn) SetReadDeadline(t time.Time) error {
	_ = c.Conn.SetReadDeadline(t)
	return nil
}

type poolCounts struct{ mainOpen, mainIdle, pipeOpen, pipeIdle uint32 }

func countPools(rdb *redis.Client) poolCounts {
	stats := rdb.PoolStats()
	counts := poolCounts{mainOpen: stats.TotalConns, mainIdle: stats.IdleConns}
	if own := stats.PipelineStats; own != nil {
		counts.pipeOpen, counts.pipeIdle = own.TotalConns, own.IdleConns
	}
	return counts
}

// occupy keeps n connections in use for busyTime.
func occupy(rdb *redis.Client, send sendFunc, n uint32) {
	for range n {
		go func() { _ = send(context.Background(), rdb, onceCmd("busy")) }() // the test may end first
		synctest.Wait()
	}
}

type sendFunc func(context.Context, redis.UniversalClient, ...redis.Cmder) error

func sendAlone(ctx context.Context, rdb redis.UniversalClient, cmds ...redis.Cmder) error {
	return rdb.Process(ctx, cmds[0])
}

func sendPiped(ctx context.Context, rdb redis.UniversalClient, cmds ...redis.Cmder) error {
	_, err := rdb.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.BatchProcess(ctx, cmds...) })
	return err
}

// tracedCmd is a command that go-redis doesn't retry, like those of holdfast. It records the calls that it gets.
type tracedCmd struct {
	*redis.Cmd
	calls []string
}

func onceCmd(args ...any) *tracedCmd {
	return &tracedCmd{Cmd: redis.NewCmd(context.Background(), args...)}
}

// tracedEvalSha returns an EVALSHA that also records "write" when its argument is marshaled.
func tracedEvalSha() (cmd *tracedCmd) {
	return onceCmd("evalsha", "sha", 1, keyOnA, marshalFunc(func() error {
		cmd.calls = append(cmd.calls, "write")
		return nil
	}))
}

func (c *tracedCmd) NoRetry() bool {
	c.calls = append(c.calls, "NoRetry")
	return true
}

func (c *tracedCmd) SetErr(err error) {
	c.calls = append(c.calls, "SetErr")
	c.Cmd.SetErr(err)
}

type marshalFunc func() error

func (m marshalFunc) MarshalBinary() ([]byte, error) { return []byte("arg"), m() }

// passHook is a hook that changes nothing.
type passHook struct{}

func (passHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (passHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (passHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// sendTwiceHook sends a tracedCmd twice, and records "hook" after each attempt.
type sendTwiceHook struct{ passHook }

func (sendTwiceHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) (err error) {
		traced, ok := cmd.(*tracedCmd)
		if !ok {
			return next(ctx, cmd)
		}
		for range 2 {
			err = next(ctx, cmd)
			traced.calls = append(traced.calls, "hook")
		}
		return err
	}
}

// ioTimeoutHook dials with an ioTimeoutContext.
type ioTimeoutHook struct{ passHook }

func (ioTimeoutHook) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return next(ioTimeoutContext{ctx}, network, addr)
	}
}

// ioTimeoutContext reports its deadline as an I/O timeout.
type ioTimeoutContext struct{ context.Context }

func (c ioTimeoutContext) Err() error {
	if errors.Is(c.Context.Err(), context.DeadlineExceeded) {
		return os.ErrDeadlineExceeded
	}
	return c.Context.Err()
}

// slidingDeadline is a context whose deadline is always ctxTimeout away.
type slidingDeadline struct{ context.Context }

func (slidingDeadline) Deadline() (time.Time, bool) { return time.Now().Add(ctxTimeout), true }

// expiring returns a context that expires after ctxTimeout.
func expiring(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), ctxTimeout)
	t.Cleanup(cancel)
	return ctx
}

func canceledAfter(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(d, cancel)
	return ctx
}

func canceled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}
