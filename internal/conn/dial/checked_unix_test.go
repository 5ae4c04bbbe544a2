//go:build unix

package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// connectTLS returns a connection from the dialer of a new client, and the server's end of it.
func connectTLS(t *testing.T, scheme, query string, c Defaults) (client net.Conn, server *tls.Conn) {
	t.Helper()
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	l, err := tls.Listen("tcp4", "127.0.0.1:0", &tls.Config{Certificates: certified.TLS.Certificates})
	require.NoError(t, err)
	defer l.Close()
	rdb, err := NewClient(scheme+"://"+l.Addr().String()+"?skip_verify=true"+query, c)
	require.NoError(t, err)
	defer rdb.Close()
	var dial func(context.Context, string, string) (net.Conn, error)
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		dial = cluster.Options().Dialer
	} else {
		dial = rdb.(*redis.Client).Options().Dialer
	}
	var dialing errgroup.Group
	dialing.Go(func() (err error) {
		client, err = dial(t.Context(), "tcp", l.Addr().String())
		return err
	})
	accepted, err := l.Accept()
	require.NoError(t, err)
	server = accepted.(*tls.Conn)
	require.NoError(t, server.HandshakeContext(t.Context()))
	require.NoError(t, dialing.Wait())
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

// checkIdle does what go-redis does before it writes to an idle connection.
func checkIdle(t *testing.T, conn net.Conn) error {
	t.Helper()
	require.NotImplements(t, (*syscall.Conn)(nil), conn, "go-redis would get the socket")
	require.NotImplements(t, (*interface{ NetConn() net.Conn })(nil), conn, "go-redis would get the socket")
	require.NoError(t, conn.SetDeadline(time.Time{}))
	return conn.SetWriteDeadline(time.Time{})
}

func TestIdleConnectionFailsItsCheckOnceTheServerHasClosedIt(t *testing.T) {
	t.Parallel()
	for way, url := range map[slowHandshake][2]string{
		prolongsDial: {"rediss", ""}, endsWithDial: {"rediss", "&dial_timeout=1m"}, outlastsDial: {"rediss+cluster", ""},
	} {
		for how, closeServer := range map[string]func(*tls.Conn) error{
			"with an alert":    (*tls.Conn).Close,
			"without an alert": func(c *tls.Conn) error { return c.NetConn().Close() },
		} {
			client, server := connectTLS(t, url[0], url[1], Defaults{Private: true})
			_, err := server.Write([]byte("+"))
			require.NoError(t, err)
			redistest.Eventually(t, func() bool { return !client.(*checkedConn).isQuiet() }, "the input arrives")
			require.NoError(t, checkIdle(t, client), "input before the first reply may be a session ticket")
			_, err = client.Read(make([]byte, 1))
			require.NoError(t, err)
			require.NoError(t, checkIdle(t, client))

			require.NoError(t, closeServer(server))
			redistest.Eventually(t, func() bool { return errors.Is(checkIdle(t, client), transport.ErrClosedByServer) }, "way %d, %s", way, how)
		}
	}
}

func TestConnectionThatIsClosedBeforeItsFirstReplyHasSentNoCommand(t *testing.T) {
	t.Parallel()
	client, server := connectTLS(t, "rediss", "", Defaults{Private: true})
	require.NoError(t, server.Close())
	_, err := client.Read(make([]byte, 1))
	require.ErrorIs(t, err, transport.ErrClosedByServer)
	require.NotErrorIs(t, err, transport.ErrClosedIdle, "the next connection may fail too, so the retry needs a backoff")
}

// The close alert can't be sent then, and go-redis would pass that error on to Shutdown.
func TestConnectionThatTheServerHasResetClosesWithoutAnError(t *testing.T) {
	t.Parallel()
	client, server := connectTLS(t, "rediss", "", Defaults{Private: true})
	require.NoError(t, server.NetConn().(*net.TCPConn).SetLinger(0))
	require.NoError(t, server.NetConn().Close())
	_, err := client.Read(make([]byte, 1))
	require.ErrorIs(t, err, syscall.ECONNRESET)
	require.NoError(t, client.Close())
}

// unwritten is an argument that fails its test if go-redis writes it.
type unwritten struct{ t *testing.T }

func (u unwritten) MarshalBinary() ([]byte, error) {
	u.t.Error("the command was written")
	return nil, nil
}

// If go-redis replaced the connection by itself, that handshake would bypass the limits of package transport. After a
// restart, a fleet would then overload Redis.
func TestClosedConnectionFailsItsCommandUnwrittenAndCausesNoHandshake(t *testing.T) {
	t.Parallel()
	server, ctx := redistest.Start(t), t.Context()
	addr, _ := server.ListenTLS(t)
	for _, query := range []string{"", "&write_timeout=-1", "&protocol=2"} {
		rdb, err := NewClient("rediss://"+addr+"?skip_verify=true&max_retries=-1&read_timeout=1m"+query, Defaults{Private: true})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, rdb.Close()) })
		options, dialed := rdb.(*redis.Client).Options(), make(chan net.Conn, 4)
		dial := options.Dialer
		options.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			dialed <- conn
			return conn, err
		}
		for how, echo := range map[string]func(arg any) error{
			"alone": func(arg any) error { return rdb.Echo(ctx, arg).Err() },
			"in a pipeline": func(arg any) error {
				_, err := rdb.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Echo(ctx, arg).Err() })
				return err
			},
		} {
			require.NoError(t, echo("connects"))
			require.NoError(t, server.Client(t).ClientKillByFilter(ctx, "type", "normal").Err())
			conn := redistest.Receive(t, dialed, "it has connected").(*checkedConn)
			redistest.Eventually(t, func() bool { return !conn.isQuiet() }, "the close alert arrives")
			err := echo(unwritten{t})
			require.ErrorIs(t, err, transport.ErrClosedIdle, how+query)
			require.True(t, script.IsBrokenConn(err), "a read outside the batches is repeated")
			stats := rdb.PoolStats()
			require.Zero(t, stats.TotalConns+stats.PipelineStats.TotalConns, "it is discarded, and not replaced")
		}
	}
}

// go-redis finds the push notifications of its user through the socket below a *tls.Conn.
func TestSharedClientKeepsItsTLSConnections(t *testing.T) {
	t.Parallel()
	client, _ := connectTLS(t, "rediss", "", Defaults{})
	require.IsType(t, &tls.Conn{}, client)
}

// With TLS 1.3, the client's handshake has ended before the server rejects its certificate.
func TestWriteAfterARejectedCertificateReturnsTheAlert(t *testing.T) {
	t.Parallel()
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	l, err := tls.Listen("tcp4", "127.0.0.1:0", &tls.Config{Certificates: certified.TLS.Certificates, ClientAuth: tls.RequireAnyClientCert})
	require.NoError(t, err)
	defer l.Close()
	var rejecting errgroup.Group
	rejecting.Go(func() error {
		server, err := l.Accept()
		if err != nil {
			return err
		}
		assert.Error(t, server.(*tls.Conn).HandshakeContext(t.Context()))
		return server.(*tls.Conn).NetConn().Close()
	})
	rdb, err := NewClient("rediss://"+l.Addr().String()+"?skip_verify=true", Defaults{Private: true})
	require.NoError(t, err)
	defer rdb.Close()
	client, err := rdb.(*redis.Client).Options().Dialer(t.Context(), "tcp", l.Addr().String())
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, rejecting.Wait())

	redistest.Eventually(t, func() bool {
		_, err = client.Write([]byte("PING\r\n"))
		return err != nil
	}, "a write fails")
	require.ErrorIs(t, transport.WrapError(err), errs.ErrDenied)
	require.ErrorContains(t, err, "certificate")
	require.ErrorIs(t, err, transport.ErrClosedByServer, "after an alert that is no denial, the command is safe to send again")
}
