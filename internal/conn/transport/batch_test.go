package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// slowServer replies to each command with its last argument, when the test allows it.
type slowServer struct {
	release chan struct{} // one value lets one round trip finish

	mu    sync.Mutex
	sizes []int // commands per round trip
}

func (*slowServer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (s *slowServer) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, cmd redis.Cmder) error {
		s.serve(cmd)
		return nil
	}
}

func (s *slowServer) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		s.serve(cmds...)
		return nil
	}
}

func (s *slowServer) serve(cmds ...redis.Cmder) {
	s.mu.Lock()
	s.sizes = append(s.sizes, len(cmds))
	s.mu.Unlock()
	<-s.release
	for _, cmd := range cmds {
		cmd.(*command).SetVal(fmt.Sprint(cmd.Args()[len(cmd.Args())-1])) // all are ours
	}
}

// arrived waits until all goroutines are blocked, and returns the number of commands in each round trip.
func (s *slowServer) arrived() []int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sizes
}

var echo = script.New("echo", "return ARGV[1]")

func TestConcurrentCommandsArePipelined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowServer{release: make(chan struct{})}
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"})
		defer rdb.Close()
		rdb.AddHook(s)
		r := New(opaque{rdb}, Config{}) // the hook needs no connection, so the pools must not count
		var calls sync.WaitGroup
		call := func(n int) {
			for i := range n {
				calls.Go(func() {
					reply := r.Once(t.Context(), script.NewCall(echo, []string{"key"}, fmt.Sprint(n, i)))
					assert.NoError(t, reply.Err)
					assert.Equal(t, fmt.Sprint(n, i), reply.Val)
				})
			}
		}

		call(maxUnspaced) // all are sent at once, unbatched
		require.Equal(t, []int{1, 1, 1, 1}, s.arrived())
		call(5)
		require.Equal(t, []int{1, 1, 1, 1}, s.arrived())
		s.release <- struct{}{} // the first reply sends the waiting commands as one batch
		require.Equal(t, []int{1, 1, 1, 1, 5}, s.arrived())
		for range maxUnspaced {
			s.release <- struct{}{}
		}
		calls.Wait()
		require.True(t, r.defaultServer.isIdle())

		call(maxUnspaced) // on connections that hang
		s.arrived()
		for range 400 {
			call(1)
			time.Sleep(time.Millisecond)
		}
		inFlight := len(s.arrived()[5:])
		require.LessOrEqual(t, inFlight, maxConns, "the batches of a stall leave further and further apart")
		calls.Go(func() {
			r.Batch(t.Context(), slices.Repeat([]script.Call{script.NewCall(echo, []string{"key"}, "1")}, 7), 0)
		})
		require.Equal(t, []int{7}, s.arrived()[5+inFlight:], "a renewal doesn't wait")
		call(3 * usualBatchSize)
		s.arrived()
		close(s.release)
		calls.Wait()
		require.Equal(t, usualBatchSize, slices.Max(s.arrived()))
		require.True(t, r.defaultServer.isIdle())
	})
}

// blockingHook fails every command, like an open circuit breaker.
type blockingHook struct{ err error }

func (blockingHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (r blockingHook) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(context.Context, redis.Cmder) error { return r.err }
}

func (r blockingHook) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(context.Context, []redis.Cmder) error { return r.err }
}

func TestBlockedPipelineReturnsTheHookError(t *testing.T) {
	rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"})
	defer rdb.Close()
	open := errors.New("the circuit is open")
	rdb.AddHook(blockingHook{open})
	for _, reply := range New(rdb, Config{Log: slog.New(slog.DiscardHandler)}).Batch(t.Context(), []script.Call{script.NewCall(echo, []string{"key"}, "1"), script.NewCall(echo, []string{"key"}, "2")}, 0) {
		require.ErrorIs(t, reply.Err, open)
	}
}
