// Package security tests ACL permissions, TLS, the handling of passwords, and names with special characters.
package security

import (
	"context"
	"flag"
	"log/slog"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	redis.SetLogger(goRedisLog{})
	// These tests wait more than they compute.
	if err := flag.Set("test.parallel", "24"); err != nil {
		panic(err)
	}
	redistest.Main(m, nil)
}

// open opens a client with [clienttest.Options], closed with the test.
func open(t testing.TB, url string, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.Open(url, clienttest.Options(opts...)...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// bounded returns a context with a timeout, so that a hanging call fails.
func bounded(t testing.TB) context.Context { return within(t, redistest.Hang) }

// within returns a context with a timeout.
func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// logBuffer collects a client's log at every level.
type logBuffer struct{ redistest.Diary }

func (l *logBuffer) option() holdfast.Option {
	return holdfast.WithLogger(slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug})))
}
