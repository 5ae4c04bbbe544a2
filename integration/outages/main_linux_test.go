//go:build verify

package outages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
)

// runEnv gives the number of outages; without it there is one.
const runEnv = "HOLDFAST_OUTAGES"

// server and the links to it are shared by the tests.
var server *wire.Net

//go:noinline
func TestMain(m *testing.M) {
	wire.Enter()
	redis.SetLogger(silent{}) // it logs every broken connection
	os.Exit(run(m))
}

func run(m *testing.M) int {
	var err error
	if server, err = wire.New(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.Run()
	err = server.Close()
	if code == 0 {
		err = errors.Join(err, left())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

// left waits for the goroutines of all clients to exit. A go-redis dial continues after its client is closed, for up
// to one attempt.
func left() error {
	const dialTimeout = 5 * time.Second
	over := time.Now().Add(2 * dialTimeout)
	err := goleak.Find()
	for err != nil && time.Now().Before(over) {
		err = goleak.Find()
	}
	return err
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// newLink creates a link that is restored when the test ends.
func newLink(t *testing.T) *wire.Link {
	t.Helper()
	l, err := server.Link()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Mend()) })
	return l
}

// plain makes a client on a go-redis client with default options. Both are closed with the test.
func plain(t *testing.T, l *wire.Link, opts ...holdfast.Option) (*holdfast.Client, *redis.Client) {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: l.Addr()})
	c, err := holdfast.New(rdb, opts...)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = c.Close()   // closed by the test
		_ = rdb.Close() // connections that were broken
	})
	return c, rdb
}

func pause(d time.Duration) { <-time.After(d) }
