package holdfast_test

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Redis names scripts by their SHA-1, which strict FIPS mode forbids.
func TestWorksInStrictFIPSMode(t *testing.T) {
	t.Parallel()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^TestLabelNamesTheConnections$")
	child.Env = append(os.Environ(), "GODEBUG=fips140=only")
	out, err := child.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "--- PASS")
}

func TestOpenRequestsNoMaintenanceNotifications(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	requests := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return len(cmd) > 1 && cmd[1] == "maint_notifications" }})
	c := clienttest.Open(t, "redis://"+p.Addr())
	require.NoError(t, c.Ping(t.Context()))
	require.Zero(t, requests.Hits())

	rdb, err := holdfast.Dial("redis://" + p.Addr())
	require.NoError(t, err)
	defer rdb.Close()
	require.NoError(t, rdb.Ping(t.Context()).Err())
	require.Positive(t, requests.Hits(), "Dial keeps the default of go-redis")
}

func TestSentinelsRefusalNamesItsOwnPassword(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	require.NoError(t, s.Server().Client(t).Do(t.Context(), "acl", "setuser", "default", ">"+password).Err())
	url := "redis+sentinel://" + s.SentinelAddr() + "?master=" + s.MasterName()
	for _, query := range []string{"", "&sentinel_password=wrong"} {
		c := clienttest.Open(t, url+query)
		_, lockErr := c.Lock("name").TryLock(t.Context())
		for _, err := range []error{lockErr, c.Ping(t.Context())} {
			require.ErrorIs(t, err, holdfast.ErrDenied)
			require.ErrorContains(t, err, "sentinel_password")
			require.NotContains(t, err.Error(), "user:password@host")
		}
	}
}

// This is the recipe of docs/servers.md.
func TestHoldSurvivesRotatedCredentials(t *testing.T) {
	t.Parallel()
	ctx, admin := t.Context(), redistest.For(t).Client(t)
	var token atomic.Int64
	current := func() string { return "token" + strconv.FormatInt(token.Load(), 10) }
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "app", "on", ">"+current(), "~*", "&*", "+@all").Err())
	c := clienttest.New(t, redistest.For(t).Client(t, func(o *redis.Options) {
		o.CredentialsProviderContext = func(context.Context) (string, string, error) { return "app", current(), nil }
	}))
	h, err := c.Lock("name").Lock(ctx)
	require.NoError(t, err)

	old := current()
	token.Add(1)
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "app", ">"+current(), "<"+old).Err())
	require.NoError(t, admin.ClientKillByFilter(ctx, "user", "app").Err())
	require.NoError(t, h.Unlock(ctx))
}

func TestDiagnoseSaysWhatACrashCanLose(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--appendonly", "yes")
	admin := srv.Client(t)
	c := clienttest.New(t, srv.Client(t))
	for _, step := range []struct {
		command []any
		status  holdfast.CheckStatus
		detail  string
	}{
		{[]any{"config", "set", "appendfsync", "no"}, holdfast.CheckWarning, "can lose the held locks, fencing tokens and permit counts"},
		{[]any{"config", "set", "appendfsync", "everysec"}, holdfast.CheckOK, "of the last 2 s"},
		{[]any{"config", "set", "appendfsync", "always"}, holdfast.CheckOK, "every write is flushed"},
		{[]any{"config", "set", "no-appendfsync-on-rewrite", "yes"}, holdfast.CheckWarning, "suspends fsync"},
		{[]any{"acl", "setuser", "default", "-config"}, holdfast.CheckOK, "appendfsync is unknown"},
	} {
		require.NoError(t, admin.Do(t.Context(), step.command...).Err())
		checks, err := c.Diagnose(t.Context())
		require.NoError(t, err)
		persistence := checks[6]
		require.EqualValues(t, "persistence", persistence.Name)
		require.Equal(t, step.status, persistence.Status, step.command)
		require.Contains(t, persistence.Detail, step.detail)
	}
}
