// Package clienttest creates clients for tests on a real server. Only tests import it.
package clienttest

import (
	"context"
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Options returns options with which no timer of a client decides a test, followed by opts. No lease expires, no call
// times out on a busy machine, and no poll rescues a waiter that has missed its wake-up.
func Options(opts ...holdfast.Option) []holdfast.Option {
	return append([]holdfast.Option{
		holdfast.WithLease(redistest.Never),
		holdfast.WithPollFallback(redistest.Never),
		holdfast.WithCommandTimeout(redistest.Hang),
	}, opts...)
}

// New returns a client on rdb with [Options]. It is closed when the test ends.
func New(tb testing.TB, rdb redis.UniversalClient, opts ...holdfast.Option) *holdfast.Client {
	tb.Helper()
	c, err := holdfast.New(rdb, Options(opts...)...)
	require.NoError(tb, err)
	tb.Cleanup(func() { assert.NoError(tb, c.Close()) })
	return c
}

// Connect is New on the test's own server.
func Connect(tb testing.TB, opts ...holdfast.Option) *holdfast.Client {
	tb.Helper()
	return New(tb, redistest.For(tb).Client(tb), opts...)
}

// Open is New for a URL.
func Open(tb testing.TB, url string, opts ...holdfast.Option) *holdfast.Client {
	tb.Helper()
	c, err := holdfast.Open(url, Options(opts...)...)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, c.Close()) })
	return c
}

// NoTimeouts keeps go-redis from failing or repeating a command whose reply is slow.
func NoTimeouts(o *redis.Options) { o.ReadTimeout, o.WriteTimeout = redistest.Hang, redistest.Hang }

// DoConfirmed is l.Do that also returns the error of a failed release, so nil proves that Redis has confirmed the release.
func DoConfirmed(ctx context.Context, l holdfast.Locker, fn func(context.Context) error, opts ...rlock.Option) error {
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		return err
	}
	return errors.Join(fn(h.Context()), h.Unlock(ctx))
}
