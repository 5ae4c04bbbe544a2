//go:build verify

package incidents

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	wire.Enter()
	redis.SetLogger(silent{}) // it logs every broken connection
	// A dial of go-redis, and a handshake of holdfast, go on after the client is closed.
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("crypto/tls.(*Conn).handshakeContext"),
		goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).dialConn"),
		goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial"))
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// serverKey is as large as keys get in practice. A handshake with it costs the server milliseconds.
var serverKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 4096) })

// security is whether a deployment uses TLS.
type security string

const (
	withoutTLS security = "plain"
	withTLS    security = "tls"
)

// tag puts all names of a test on one primary.
const tag = "{incident}"

// deployment is the servers of one test.
type deployment struct {
	*topology.Topology
	caFile  string         // empty without TLS
	primary *topology.Node // that has tag at first

	minIdleConns int // of the clients that connect from now on
}

// deploy starts servers that keep their data in a restart. They fail over after downAfter.
func deploy(t *testing.T, kind topology.Kind, s security, downAfter time.Duration) *deployment {
	return deployWith(t, kind, s, topology.Options{DownAfter: downAfter})
}

func deployWith(t *testing.T, kind topology.Kind, s security, options topology.Options) *deployment {
	d := &deployment{}
	options.Durable, options.Source = true, func(string) string { return "127.0.0.2" }
	if s == withTLS {
		key, err := serverKey()
		require.NoError(t, err)
		d.caFile = redistest.CertificateFile(t, key)
		options.Args = append(options.Args, redistest.TLSArgs(d.caFile)...)
	}
	d.Topology = topology.Run(t, kind, options)
	var err error
	d.primary, err = d.Owner(t.Context(), tag)
	require.NoError(t, err)
	return d
}

func (d *deployment) primaryPort() int { return d.Ports(d.primary)[0] }
