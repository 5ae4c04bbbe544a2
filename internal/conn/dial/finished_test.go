package dial

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const dialTimeout = 3 * time.Second

// fakeHandshake is a handshake that takes some time, and its connection.
type fakeHandshake struct {
	net.Conn
	takes    time.Duration
	isClosed atomic.Bool
}

func (h *fakeHandshake) Close() error {
	h.isClosed.Store(true)
	return nil
}

func (h *fakeHandshake) run(ctx context.Context) (net.Conn, error) {
	select {
	case <-time.After(h.takes):
		return h, nil
	case <-ctx.Done():
		h.isClosed.Store(true)
		return nil, ctx.Err()
	}
}

// timeOut lets a dial end before its handshake, which it returns.
func timeOut(t *testing.T, finished finishedConns, takes time.Duration) *fakeHandshake {
	ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
	defer cancel()
	h, start := &fakeHandshake{takes: takes}, time.Now()
	_, err := finished.await(ctx, h.run)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Equal(t, dialTimeout, time.Since(start))
	return h
}

func sleep(d time.Duration) {
	synctest.Sleep(d)
}

func TestFinishedConnectionGoesToOneDialOfItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var finished finishedByAddr
		h := timeOut(t, finished.to("a"), dialTimeout+time.Second)
		require.Nil(t, finished.to("a").take())
		sleep(time.Second)
		require.Nil(t, finished.to("b").take())
		require.Same(t, h, finished.to("a").take())
		require.Nil(t, finished.to("a").take())
		sleep(time.Hour)
		require.False(t, h.isClosed.Load())
	})
}

func TestDialTakesTheHandshakeThatEndsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finished := make(finishedConns, maxKept)
		earlier, own := timeOut(t, finished, dialTimeout+time.Second), &fakeHandshake{takes: 2 * time.Second}
		conn, err := finished.await(t.Context(), own.run)
		require.NoError(t, err)
		require.Same(t, earlier, conn)
		sleep(time.Second)
		require.Same(t, own, finished.take())

		hung := timeOut(t, finished, time.Hour)
		conn, err = finished.await(t.Context(), own.run)
		require.NoError(t, err)
		require.Same(t, own, conn)
		sleep(handshakeTimeout - dialTimeout - own.takes)
		require.True(t, hung.isClosed.Load())
	})
}

func TestFinishedConnectionsThatNoDialTakesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finished := make(finishedConns, 1)
		kept, surplus := &fakeHandshake{}, &fakeHandshake{}
		finished.put(kept)
		finished.put(surplus)
		sleep(keepTime - 1)
		require.True(t, surplus.isClosed.Load())
		require.False(t, kept.isClosed.Load())
		sleep(1)
		require.True(t, kept.isClosed.Load())
		require.Nil(t, finished.take())

		finished.put(kept)
		sleep(keepTime)
		own := &fakeHandshake{takes: time.Second}
		conn, err := finished.await(t.Context(), own.run)
		require.NoError(t, err)
		require.Same(t, own, conn)
	})
}

func TestCanceledDialEndsItsHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		h := &fakeHandshake{takes: 2 * time.Second}
		_, err := make(finishedConns).await(ctx, h.run)
		require.ErrorIs(t, err, context.Canceled)
		synctest.Wait()
		require.True(t, h.isClosed.Load())
	})
}

// expiring is a context whose deadline passes when done is closed.
type expiring struct {
	context.Context
	done chan struct{}
}

func (c expiring) Done() <-chan struct{} { return c.done }

func (c expiring) Err() error {
	select {
	case <-c.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// The server answers only the first handshake, and only after its dial has timed out.
func TestSecondDialGetsTheConnectionOfTheFirst(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	addr := l.Addr().String()
	u, err := ParseURL("rediss+cluster://" + addr + "?skip_verify=true")
	require.NoError(t, err)
	d, err := newDialer(u)
	require.NoError(t, err)

	first, failed := expiring{t.Context(), make(chan struct{})}, make(chan error)
	go func() {
		_, err := d.dial(first, "tcp", addr)
		failed <- err
	}()
	accepted, err := l.Accept()
	require.NoError(t, err)
	defer accepted.Close()
	require.NoError(t, tls.Server(accepted, &tls.Config{
		Certificates: certified.TLS.Certificates,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			close(first.done)
			require.ErrorIs(t, <-failed, os.ErrDeadlineExceeded)
			return nil, nil
		},
	}).HandshakeContext(t.Context()))

	conn, err := d.dial(t.Context(), "tcp", addr)
	require.NoError(t, err)
	defer conn.Close()
	require.Equal(t, accepted.RemoteAddr().String(), conn.LocalAddr().String())
}
