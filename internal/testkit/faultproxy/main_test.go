package faultproxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

var srv *redistest.Server

//go:noinline
func TestMain(m *testing.M) {
	shared, stop, err := redistest.StartMain()
	if err != nil {
		log.Fatal(err)
	}
	srv = shared
	goleak.VerifyTestMain(stopAfter{m, stop})
}

// stopAfter stops the server before the goleak check.
type stopAfter struct {
	m    *testing.M
	stop func()
}

func (s stopAfter) Run() int {
	defer s.stop()
	return s.m.Run()
}

// setup flushes the server and returns a proxy for it, a client through the proxy that doesn't retry, and a direct
// client.
func setup(t *testing.T) (p *Proxy, via, direct *redis.Client, ctx context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	t.Cleanup(cancel)
	direct = srv.Client(t)
	require.NoError(t, direct.FlushAll(ctx).Err())
	p = New(t, srv.Addr())
	return p, viaProxy(t, p), direct, ctx
}

func viaProxy(t *testing.T, p *Proxy, mod ...func(*redis.Options)) *redis.Client {
	t.Helper()
	return srv.Client(t, append([]func(*redis.Options){func(o *redis.Options) {
		o.Addr = p.Addr()
		o.MaxRetries = -1
		o.ReadTimeout = redistest.Hang
	}}, mod...)...)
}

// requireClosed requires the error of a connection that the peer closed.
func requireClosed(t *testing.T, err error) {
	t.Helper()
	require.Error(t, err)
	require.True(t, errors.Is(err, io.EOF) || strings.Contains(err.Error(), "reset by peer") ||
		strings.Contains(err.Error(), "broken pipe"), "%v", err)
}

func requireDone(t *testing.T, f *Fault) {
	t.Helper()
	redistest.Receive(t, f.Done(), "the fault happens")
}

// raw is a connection that speaks RESP by hand, for what go-redis hides.
type raw struct {
	t  *testing.T
	c  net.Conn
	in *bufio.Reader
}

func dialRaw(t *testing.T, p *Proxy) *raw {
	t.Helper()
	c, err := net.Dial("tcp4", p.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(redistest.Hang)))
	return &raw{t, c, bufio.NewReader(c)}
}

// send writes commands, words split at blanks, in one packet.
func (r *raw) send(cmds ...string) {
	r.t.Helper()
	_, err := io.WriteString(r.c, encode(cmds...))
	require.NoError(r.t, err)
}

func encode(cmds ...string) string {
	var b strings.Builder
	for _, cmd := range cmds {
		words := strings.Fields(cmd)
		fmt.Fprintf(&b, "*%d\r\n", len(words))
		for _, w := range words {
			fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(w), w)
		}
	}
	return b.String()
}

// want reads one value and compares it; "~" stands for CRLF.
func (r *raw) want(values ...string) {
	r.t.Helper()
	for _, want := range values {
		v, err := readValue(r.in)
		require.NoError(r.t, err)
		require.Equal(r.t, want, strings.ReplaceAll(string(v.raw), "\r\n", "~"))
	}
}

// hello switches to RESP3.
func (r *raw) hello() {
	r.t.Helper()
	r.send("HELLO 3")
	v, err := readValue(r.in)
	require.NoError(r.t, err)
	require.Equal(r.t, byte('%'), v.kind())
}

// silence requires that nothing arrives for a moment.
func (r *raw) silence() {
	r.t.Helper()
	require.NoError(r.t, r.c.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err := r.in.ReadByte()
	require.ErrorIs(r.t, err, os.ErrDeadlineExceeded)
	require.NoError(r.t, r.c.SetReadDeadline(time.Now().Add(redistest.Hang)))
}

// closed requires that the peer has closed the connection.
func (r *raw) closed() {
	r.t.Helper()
	_, err := r.in.ReadByte()
	require.Error(r.t, err)
	require.NotErrorIs(r.t, err, os.ErrDeadlineExceeded)
}
