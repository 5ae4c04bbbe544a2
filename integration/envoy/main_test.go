//go:build verify

package envoy

import (
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// deployment is one Redis behind Envoy.
type deployment struct {
	redis *redistest.Server
	url   string // of Envoy
}

func deploy(t *testing.T) deployment {
	t.Helper()
	bin, err := exec.LookPath("envoy")
	require.NoError(t, err, "these tests need Envoy 1.40 or later in PATH, and don't install it")
	config, err := os.ReadFile("testdata/envoy.yaml")
	require.NoError(t, err)
	srv := redistest.Start(t)
	_, redisPort, err := net.SplitHostPort(srv.Addr())
	require.NoError(t, err)
	addr := redistest.StartProgram(t, bin, func(dir string, port int) []string {
		local := strings.NewReplacer("ENVOY_PORT", strconv.Itoa(port), "REDIS_PORT", redisPort).Replace(string(config))
		path := filepath.Join(dir, "envoy.yaml")
		require.NoError(t, os.WriteFile(path, []byte(local), 0o600))
		return []string{"--disable-hot-restart", "--concurrency", "2", "--log-level", "warn", "-c", path}
	})
	return deployment{srv, "redis://" + addr}
}

// open returns a client behind Envoy, and its log. Unless opts change them, the client has the default settings.
func (d deployment) open(t *testing.T, opts ...holdfast.Option) (*holdfast.Client, *redistest.Diary) {
	t.Helper()
	log := new(redistest.Diary)
	c, err := holdfast.Open(d.url, append(opts, holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil))))...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c, log
}

// async calls f on a goroutine of its own.
func async(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}
