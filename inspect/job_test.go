package inspect_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/feature/job"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// seedOverdueJob writes a record as c9a80e6 does, and returns its status while the lock is free.
func seedOverdueJob(t *testing.T, rdb redis.Cmdable, key string) *inspect.Job {
	last, next := time.Unix(1e9, 0), time.Unix(1e9+60, 0)
	require.NoError(t, rdb.Set(t.Context(), job.RecordKey(key), fmt.Sprint(1, 1, last.UnixNano(), next.UnixNano(), 0), 0).Err())
	return &inspect.Job{LastSuccess: last, NextDue: next, OverdueSince: next}
}

func inspectedJob(t *testing.T, c *holdfast.Client, name string) *inspect.Job {
	t.Helper()
	i, err := c.Inspect(t.Context(), name)
	require.NoError(t, err)
	return i.Job
}

func TestInspectJobThatRuns(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	var runs sync.WaitGroup
	t.Cleanup(runs.Wait)
	for name, outcome := range map[string]error{t.Name() + ":good": nil, t.Name() + ":bad": errors.New("broken")} {
		runs.Go(func() { // until the test ends
			// It always ends with an error. If it ends early, the status below never appears.
			_ = c.RunJob(t.Context(), name, holdfast.Job{
				Next: func(at time.Time) time.Time { return at.Truncate(time.Second).Add(time.Second) },
				Func: func(context.Context, time.Time) error { return outcome },
			})
		})
		redistest.Eventually(t, func() bool {
			j := inspectedJob(t, c, name)
			return j != nil && j.LastSuccess.IsZero() == (outcome != nil) && j.FailingSince.IsZero() == (outcome == nil)
		}, "%s shows its outcome", name)
	}
}

func TestInspectJobCountsOnlyAnActiveHolder(t *testing.T) {
	t.Parallel()
	rdb, c := redistest.For(t).Client(t), clienttest.Connect(t)
	want := seedOverdueJob(t, rdb, t.Name())
	do(t, rdb, "hset "+t.Name()+" pod/c:o:1 1")
	require.Zero(t, inspectedJob(t, c, t.Name()).OverdueSince)
	do(t, rdb, "del "+t.Name(), "hset "+t.Name()+" done.pod/c:o:1 1")
	require.Equal(t, want, inspectedJob(t, c, t.Name()))
}

func TestLocksMatchesJobsAsRedisMatchesKeys(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	rdb := srv.Client(t, clienttest.NoTimeouts)
	for _, name := range []string{"a", "ab", "aab", "a*", "a/b", "a]", "é", "job", "{t}", "a{t}b", "a:holdfast:b"} {
		seedOverdueJob(t, rdb, name)
		do(t, rdb, "sadd names "+name)
	}
	c := clienttest.New(t, rdb)
	for pattern := range strings.FieldsSeq(`* a a* a:* *b *ab a*b* a\* a\** ? ?? ???* *job* *fast* {t} {* *{* [^a]* [k-b]* a[\]b] a[]* x*`) {
		want, _, err := rdb.SScan(t.Context(), "names", 0, pattern, 1000).Result()
		require.NoError(t, err)
		require.ElementsMatch(t, want, slices.Collect(maps.Keys(listed(t, c, pattern))), pattern)
	}
}

func TestLocksListsJobsOnACluster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	rdb := redistest.StartCluster(t, 3).Client(t)
	for _, format := range []string{"app:%s", "{%s}:tail", "x:%s:y"} {
		key := func(name string) string { return fmt.Sprintf(format, name) }
		c := clienttest.New(t, rdb, holdfast.WithNameMapper(key), holdfast.WithStringLocks())
		do(t, rdb, "hset "+key("held")+" c:1 1", "set "+key("string")+" token ex 3600")
		want := map[string]holdfast.Kind{"idle": holdfast.KindFree, "held": holdfast.KindLock, "string": holdfast.KindUnknown}
		for name := range want {
			require.Equal(t, seedOverdueJob(t, rdb, key(name)), inspectedJob(t, c, name))
		}
		require.Equal(t, want, listed(t, c, "*"), format)
	}
}

func TestInspectJobIgnoresUnreadableRecords(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	rdb := srv.Client(t, clienttest.NoTimeouts)
	c, record := clienttest.New(t, rdb), job.RecordKey("n")
	for _, write := range []string{"set %s hello", "set %s 5", "hset %s a 1", "rpush %s 1", "setrange %s 100000 x"} {
		do(t, rdb, "del "+record, fmt.Sprintf(write, record))
		require.Nil(t, inspectedJob(t, c, "n"), write)
		require.Empty(t, listed(t, c, "*"), write)
	}

	seedOverdueJob(t, rdb, "n")
	do(t, rdb, "hset n c:1 1", "acl setuser app on >pw ~n ~{n}:* ~redisson_* ~n:holdfast:{n}:[^j]* +@all")
	c = clienttest.New(t, srv.Client(t, func(o *redis.Options) { o.Username, o.Password = "app", "pw" }))
	require.Nil(t, inspectedJob(t, c, "n"))
	require.Equal(t, map[string]holdfast.Kind{"n": holdfast.KindLock}, listed(t, c, "*"))
}

func TestWatchReportsAnOverdueJobOnce(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	rdb := redistest.For(t).Client(t, clienttest.NoTimeouts)
	var sent redistest.CommandCounter
	rdb.AddHook(&sent)
	want := seedOverdueJob(t, rdb, t.Name())
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	next, stop := iter.Pull2(clienttest.New(t, rdb).Watch(ctx, t.Name()))
	defer stop()
	i, err, _ := next()
	require.NoError(t, err)
	require.Equal(t, want, i.Job)

	sent.Reset()
	var pull sync.WaitGroup
	defer pull.Wait()
	pull.Go(func() { i, err, _ = next() })
	redistest.Eventually(t, func() bool { return sent.Count("evalsha", "eval") >= 3 }, "Watch polls without yielding")
	do(t, rdb, "del "+job.RecordKey(t.Name()))
	pull.Wait()
	require.NoError(t, err)
	require.Nil(t, i.Job)
}
