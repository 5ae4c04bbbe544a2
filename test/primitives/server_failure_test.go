package primitives

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// errOf returns the error of a call whose result doesn't matter.
func errOf[T any](_ T, err error) error { return err }

// firstErr returns the error of the first element of a sequence.
func firstErr[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		return err
	}
	return nil
}

// lockers returns one lock of each kind. No two share a key.
func lockers(c *holdfast.Client, prefix string) map[string]holdfast.Locker {
	return map[string]holdfast.Locker{
		"plain":  c.Lock(prefix + "plain"),
		"fair":   c.FairLock(prefix + "fair"),
		"fenced": c.FencedLock(prefix + "fenced"),
		"spin":   c.SpinLock(prefix+"spin", nil),
		"read":   c.RWLock(prefix + "read").Read(),
		"write":  c.RWLock(prefix + "write").Write(),
		"multi":  c.MultiLock(c.Lock(prefix+"multi-1"), c.Lock(prefix+"multi-2")),
	}
}

// callEverything makes the calls of every primitive that need Redis, and returns their errors.
func callEverything(ctx context.Context, c *holdfast.Client) map[string]error {
	semaphore, expirable, latch, limiter := c.Semaphore("s"), c.ExpirableSemaphore("e"), c.Latch("l"), c.RateLimiter("r")
	election := c.Election("v")
	got := map[string]error{
		"Ping":                 c.Ping(ctx),
		"Inspect":              errOf(c.Inspect(ctx, "x")),
		"Locks":                firstErr(c.Locks(ctx, "*")),
		"Watch":                firstErr(c.Watch(ctx, "x")),
		"CurrentToken":         errOf(c.FencedLock("f").CurrentToken(ctx)),
		"RaiseToken":           c.FencedLock("f").RaiseToken(ctx, 1),
		"DeleteToken":          errOf(c.FencedLock("f").DeleteToken(ctx)),
		"semaphore Acquire":    semaphore.Acquire(ctx, 1),
		"semaphore TryAcquire": semaphore.TryAcquire(ctx, 1),
		"semaphore Release":    semaphore.Release(ctx, 1),
		"semaphore Available":  errOf(semaphore.Available(ctx)),
		"semaphore Exists":     errOf(semaphore.Exists(ctx)),
		"semaphore set":        errOf(semaphore.TrySetPermits(ctx, 1)),
		"expirable TryAcquire": errOf(expirable.TryAcquire(ctx)),
		"expirable Available":  errOf(expirable.Available(ctx)),
		"latch Await":          latch.Await(ctx),
		"latch Count":          errOf(latch.Count(ctx)),
		"latch CountDown":      latch.CountDown(ctx),
		"limiter TryAcquire":   limiter.TryAcquire(ctx, 1),
		"limiter Available":    errOf(limiter.Available(ctx)),
		"limiter Config":       errOf(limiter.Config(ctx)),
		"election Leader":      errOf(election.Leader(ctx)),
		"election Watch":       firstErr(election.Watch(ctx)),
		"election Run":         election.Run(ctx, func(context.Context, relection.Term) error { return errors.New("elected") }),
	}
	for kind, l := range lockers(c, "") {
		got[kind+" Lock"] = errOf(l.Lock(ctx))
		got[kind+" TryLock"] = errOf(l.TryLock(ctx))
		got[kind+" IsLocked"] = errOf(l.IsLocked(ctx))
		got[kind+" TTL"] = errOf(l.TTL(ctx))
		got[kind+" ForceUnlock"] = errOf(l.ForceUnlock(ctx))
	}
	return got
}

// If no sentinel knows the master, the connection error of go-redis wraps redis.Nil.
func TestUnknownMasterIsAnErrorOfEveryCall(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t)
	opened, err := holdfast.Open("redis+sentinel://"+sentinel.SentinelAddr()+"?master=mian", clienttest.Options()...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, opened.Close()) })
	own := sentinel.Client(t, func(o *redis.FailoverOptions) { o.MasterName, o.DialerRetries = "mian", 1 })

	for want, c := range map[string]*holdfast.Client{`"mian"`: opened, "MasterName": newClient(t, own)} {
		ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
		for call, err := range callEverything(ctx, c) {
			require.ErrorIs(t, err, holdfast.ErrDenied, call)
			require.ErrorContains(t, err, want, call)
			require.NotErrorIs(t, err, redis.Nil, call)
			require.NotErrorIs(t, err, holdfast.ErrUncertain, call)
		}
		cancel()
	}
}

// The sentinel that is down may be the one that knows the master.
func TestUnknownMasterIsRetriedWhileASentinelIsDown(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t)
	port := redistest.ReservePort(t)
	url := "redis+sentinel://" + sentinel.SentinelAddr() + ",127.0.0.1:" + strconv.Itoa(port) + "?master=mian&max_retries=-1"
	var log redistest.Diary
	debug := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c, err := holdfast.Open(url, clienttest.Options(holdfast.WithLogger(debug))...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	call := async(func() (*holdfast.Hold, error) { return c.Lock("x").TryLock(ctx) })
	eventually(t, "the call is retried, and the cause names the master", func() bool { return strings.Count(log.String(), `\"mian\"`) > 1 })
	cancel()
	requireError(t, redistest.Receive(t, call, "the call returns").err, context.Canceled, holdfast.ErrUnavailable)
}

// The release that cleans up after the first call is rejected, too.
func TestMissingPermissionFailsEveryCall(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	require.NoError(t, srv.Client(t).Do(t.Context(), "acl", "setuser", "app", "on", ">secret", "~*", "&*", "+@all", "-time").Err())
	c := newClient(t, srv.Client(t, func(o *redis.Options) { o.Username, o.Password = "app", "secret" }))
	for kind, l := range lockers(c, "") {
		for range 3 {
			require.ErrorIs(t, errOf(l.TryLock(t.Context())), holdfast.ErrDenied, kind)
			ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
			require.ErrorIs(t, errOf(l.Lock(ctx)), holdfast.ErrDenied, kind)
			require.NoError(t, ctx.Err(), kind)
			cancel()
		}
	}
}

// wrapping is a go-redis hook that wraps every error, redis.Nil included.
type wrapping struct{ redistest.CommandCounter }

func (*wrapping) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if err := next(ctx, cmd); err != nil {
			return fmt.Errorf("traced: %w", err)
		}
		return nil
	}
}

func TestNilReplyThatAHookWrapsIsStillAReply(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	rdb.AddHook(&wrapping{})
	c := newClient(t, rdb)
	for want, semaphore := range map[int64]*rsemaphore.Semaphore{0: c.Semaphore(t.Name()), 3: c.Semaphore(t.Name()).WithDefault(3)} {
		n, err := semaphore.Available(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, n)
	}
	locked, err := c.RWLock(t.Name()).Read().IsLocked(t.Context())
	require.NoError(t, err)
	require.False(t, locked)
}
