package holdfast_test

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"slices"
	"testing"
	"weak"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// isInOwnProcess reports whether the test has a process to itself. Otherwise it runs the test in a new process, with
// further environment variables.
func isInOwnProcess(t *testing.T, env ...string) bool {
	t.Helper()
	const variable = "HOLDFAST_TEST_OWN_PROCESS"
	if os.Getenv(variable) != "" {
		return true
	}
	t.Parallel()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = slices.Concat(os.Environ(), env, []string{variable + "=1"})
	out, err := child.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "--- PASS: "+t.Name())
	return false
}

// logLines receives what a slog.TextHandler writes.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func (l logLines) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// dropClients creates n clients, and blocks until they are garbage collected and their cleanups have run.
func dropClients(t *testing.T, n int, create func() (*holdfast.Client, error)) {
	t.Helper()
	var dropped []weak.Pointer[holdfast.Client]
	for range n {
		c, err := create()
		require.NoError(t, err)
		dropped = append(dropped, weak.Make(c))
	}
	redistest.Eventually(t, func() bool {
		runtime.GC()
		return !slices.ContainsFunc(dropped, func(c weak.Pointer[holdfast.Client]) bool { return c.Value() != nil })
	}, "the clients are collected")
	runtime.GC()
	cleanups := []metrics.Sample{{Name: "/gc/cleanups/executed:cleanups"}, {Name: "/gc/cleanups/queued:cleanups"}}
	redistest.Eventually(t, func() bool {
		metrics.Read(cleanups)
		return cleanups[0].Value.Uint64() == cleanups[1].Value.Uint64()
	}, "their cleanups run")
}

// createdInNextLine returns the attribute that names the line after its call.
func createdInNextLine() string {
	_, _, line, _ := runtime.Caller(1)
	return fmt.Sprintf("/client_unclosed_test.go:%d", line+1)
}

func TestOnlyTheHundredthUnclosedClientIsLogged(t *testing.T) {
	if !isInOwnProcess(t) {
		return
	}
	rdb, lines := redis.NewClient(&redis.Options{Addr: server.Addr()}), make(logLines, 1000)
	defer rdb.Close()
	slog.SetDefault(lines.logger())
	ownLines := make(logLines, 1000) // in a suite, it would belong to a test that has ended
	logged, running := holdfast.WithLogger(ownLines.logger()), goleak.IgnoreCurrent()

	var kept []*holdfast.Client
	for range 1000 {
		kept = append(kept, clienttest.New(t, rdb, logged))
	}
	for _, end := range []func(*holdfast.Client) error{
		(*holdfast.Client).Close,
		func(c *holdfast.Client) error { return c.Shutdown(t.Context()) },
	} {
		dropClients(t, 1000, func() (*holdfast.Client, error) {
			c, err := holdfast.New(rdb, logged)
			require.NoError(t, err)
			return c, end(c)
		})
	}
	dropClients(t, 99, func() (c *holdfast.Client, err error) {
		c, err = holdfast.New(rdb, logged, holdfast.WithObserver(func(holdfast.Event) { c.ID() })) // it leads to its client
		return c, err
	})

	silenced := holdfast.WithLogger(slog.New(slog.DiscardHandler))
	dropClients(t, 1, func() (*holdfast.Client, error) { return holdfast.New(rdb, silenced) })

	site := createdInNextLine()
	dropClients(t, 1, func() (*holdfast.Client, error) { return holdfast.New(rdb, logged) })
	redistest.Eventually(t, func() bool { return len(lines)+len(ownLines) > 0 }, "the warning is logged")
	require.Empty(t, ownLines)
	line := <-lines
	require.NotContains(t, line, "WithLogger")
	require.Contains(t, line, `level=WARN msg="holdfast: many clients were dropped without Close: keep each client and close it; one per process is usually enough"`)
	require.Contains(t, line, site)

	dropClients(t, 300, func() (*holdfast.Client, error) { return holdfast.New(rdb, logged) })
	redistest.Eventually(t, func() bool { return goleak.Find(running) == nil }, "all records are delivered")
	require.Empty(t, lines)
	require.Empty(t, ownLines)
	runtime.KeepAlive(kept)
}

func TestUnclosedClientsAreLoggedWithoutALoggerAndKeepTheirLocks(t *testing.T) {
	if !isInOwnProcess(t) {
		return
	}
	lines := make(logLines, 1000)
	slog.SetDefault(lines.logger())
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer rdb.Close()

	var lock holdfast.Locker
	dropClients(t, 99, func() (*holdfast.Client, error) {
		c, err := holdfast.New(rdb, clienttest.Options()...)
		lock = c.Lock("n")
		return c, err
	})
	site := createdInNextLine()
	dropClients(t, 1, func() (*holdfast.Client, error) { return holdfast.Open(server.URL()) })
	require.Contains(t, redistest.Receive(t, lines, "the warning"), site)

	hold, err := lock.TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, hold.Unlock(t.Context()))
}

// The logger leads to the test, and the test to its client. The runtime's check is fatal if a cleanup keeps such a logger.
func TestClientThatLogsToItsTestPassesTheCheckOfFinalizers(t *testing.T) {
	if !isInOwnProcess(t, "GODEBUG=checkfinalizers=1") {
		return
	}
	c := clienttest.Open(t, server.URL(), holdfast.WithLogger(slog.New(slog.NewTextHandler(t.Output(), nil))))
	runtime.GC()
	require.NoError(t, c.Ping(t.Context()))
}
