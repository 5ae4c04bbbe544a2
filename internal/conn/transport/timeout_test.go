package transport

import (
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// An inline send can't be canceled, so it isn't allowed while commands hang.
func TestNoInlineSendWhileCommandsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowServer{release: make(chan struct{}, 1)}
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", ContextTimeoutEnabled: true})
		defer rdb.Close()
		rdb.AddHook(s)
		r := New(rdb, Config{})
		call := func() { r.Once(t.Context(), script.NewCall(echo, []string{"key"}, "1")) }
		s.release <- struct{}{}
		call()
		require.True(t, r.CanSendInline())
		var calls sync.WaitGroup
		for range maxUnspaced + 1 {
			calls.Go(call)
		}
		time.Sleep(time.Second)
		assert.False(t, r.CanSendInline())
		close(s.release)
		calls.Wait()
	})
}

func TestKernelsTimeoutIsAReadTimeout(t *testing.T) {
	for _, err := range []error{syscall.ETIMEDOUT, &net.OpError{Op: "read", Err: syscall.ETIMEDOUT}} {
		require.True(t, script.IsTimeout(WrapError(err)))
		require.Equal(t, failTimeout, failureOf(err))
	}
}
