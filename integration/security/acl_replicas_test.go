package security

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const replicasRow = "always, for replicas and restarts"

func TestACLWithReplicasNeedsWait(t *testing.T) {
	rows := documented(t)
	t.Run("with", func(t *testing.T) {
		r := rows["Lock"]
		r.commands = slices.Concat(r.commands, []string{"wait"})
		_, err := newPair(t, r, holdfast.WithReplicas(1, 50*time.Millisecond)).a.Lock("n").TryLock(bounded(t))
		require.ErrorIs(t, err, holdfast.ErrNotReplicated) // there are no replicas
	})
	t.Run("without", func(t *testing.T) {
		_, err := newPair(t, rows["Lock"], holdfast.WithReplicas(1, 50*time.Millisecond)).a.Lock("n").TryLock(bounded(t))
		require.ErrorIs(t, err, holdfast.ErrDenied)
		require.ErrorContains(t, err, "wait")
	})
}

func TestACLDefaultForReplicas(t *testing.T) {
	rows := documented(t)
	for name, c := range map[string]struct {
		lacks      []string
		hasReplica bool
		wantErr    error
		warns      bool
		advice     string // of Diagnose
	}{
		"all":                       {hasReplica: true},
		"no info":                   {lacks: []string{"info"}, hasReplica: true, advice: "grant +info"},
		"no wait":                   {lacks: []string{"wait"}, hasReplica: true, wantErr: holdfast.ErrDenied},
		"no wait, without replicas": {lacks: []string{"wait"}, advice: "grant +wait"},
		"neither":                   {lacks: []string{"wait", "info"}, hasReplica: true, warns: true, advice: "grant +wait +info"},
		"neither, without replicas": {lacks: []string{"wait", "info"}, warns: true, advice: "grant +wait +info"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r := redistest.Start(t), rows["Lock"]
			if c.hasReplica {
				server.StartReplica(t)
			}
			isLacking := func(command string) bool { return slices.Contains(c.lacks, command) }
			r.commands = slices.DeleteFunc(slices.Concat(r.commands, rows[replicasRow].commands), isLacking)
			r.make(t, server.Client(t), "app", "app:")
			var log redistest.Diary
			client := open(t, "redis://app:"+escaped+"@"+server.Addr(), holdfast.WithPrefix("app:"), holdfast.WithoutReports(),
				holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))

			err := client.Lock("n").Do(bounded(t), func(context.Context) error { return nil })
			require.ErrorIs(t, err, c.wantErr)
			if err != nil {
				require.ErrorContains(t, err, "allow this user WAIT, or pass WithoutReplicas")
				redistest.Eventually(t, func() bool { return server.Client(t).Exists(t.Context(), "app:n").Val() == 0 }, "the grant is undone")
				return
			}
			if c.advice != "" {
				checks, err := client.Diagnose(bounded(t))
				require.NoError(t, err)
				check := checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "replicas" })]
				want := holdfast.CheckWarning
				if !isLacking("wait") && isLacking("info") { // the check of persistence has the warning
					want = holdfast.CheckSkipped
				}
				require.Equal(t, want, check.Status)
				require.Equal(t, c.advice+"; allow this user CONFIG GET, or check it with CONFIG GET replica-read-only", check.Advice)
			}
			require.NoError(t, client.Close())
			require.Equal(t, c.warns, strings.Contains(log.String(), "can't wait for replicas"), log.String())
		})
	}
}
