package keys

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// scenario uses one primitive or pattern, with contention if callers can wait for it.
type scenario struct {
	writer string // as in the first column of the table
	names  string // a regular expression for the names that it uses
	play   func(*stage)
}

// stage makes the clients of a scenario.
type stage struct {
	*testing.T
	recorder *recorder
	clients  []*holdfast.Client
}

// record plays a scenario on an empty server, closes its clients, and returns all keys that have existed.
func record(t *testing.T, s scenario) map[string]sighting {
	st := &stage{T: t, recorder: &recorder{t: t, seen: make(map[string]sighting)}}
	s.play(st)
	for _, c := range st.clients {
		st.ok(c.Close())
	}
	admin := redistest.For(t).Client(t)
	st.recorder.mu.Lock()
	defer st.recorder.mu.Unlock()
	st.recorder.readLocked(admin) // for keys that no script has written
	return maps.Clone(st.recorder.seen)
}

func (s *stage) ok(err error) {
	s.Helper()
	require.NoError(s, err)
}

func (s *stage) client(opts ...holdfast.Option) *holdfast.Client {
	return s.clientOf(redistest.For(s.T), opts...)
}

func (s *stage) clientOf(srv *redistest.Server, opts ...holdfast.Option) *holdfast.Client {
	admin, rdb := srv.Client(s.T), srv.Client(s.T)
	rdb.AddHook(hook{s.recorder, admin})
	c := clienttest.New(s.T, rdb, opts...)
	s.clients = append(s.clients, c)
	return c
}

// awaitKey blocks until a key with the given suffix has existed.
func (s *stage) awaitKey(suffix string) {
	s.Helper()
	redistest.Eventually(s.T, func() bool {
		keys := slices.Collect(maps.Keys(s.recorder.sightings()))
		return slices.ContainsFunc(keys, func(key string) bool { return strings.HasSuffix(key, suffix) })
	}, "a key that ends in %s", suffix)
}

// section calls a function while it holds something.
type section func(ctx context.Context, fn func(context.Context) error) error

// contend makes second wait for first, until a key with the given suffix has existed.
func (s *stage) contend(first, second section, suffix string) {
	s.Helper()
	entered, leave := make(chan struct{}), make(chan struct{})
	both, ctx := errgroup.WithContext(s.Context())
	both.Go(func() error {
		return first(ctx, func(ctx context.Context) error {
			close(entered)
			select {
			case <-leave:
			case <-ctx.Done():
			}
			return nil
		})
	})
	select {
	case <-entered:
		both.Go(func() error { return second(ctx, nothing) })
		s.awaitKey(suffix)
	case <-ctx.Done():
	}
	close(leave)
	s.ok(both.Wait())
}

// between makes two clients contend for the same section.
func (s *stage) between(of func(*holdfast.Client) section, suffix string, opts ...holdfast.Option) {
	s.Helper()
	s.contend(of(s.client(opts...)), of(s.client(opts...)), suffix)
}

// block runs call until a key with the given suffix has existed, and then cancels it.
func (s *stage) block(call func(context.Context) error, suffix string) {
	s.Helper()
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- call(ctx) }()
	s.awaitKey(suffix)
	cancel()
	require.ErrorIs(s, redistest.Receive(s.T, done, "the call returns"), context.Canceled)
}

func nothing(context.Context) error { return nil }

func locked(l holdfast.Locker) section {
	return func(ctx context.Context, fn func(context.Context) error) error { return l.Do(ctx, fn) }
}
