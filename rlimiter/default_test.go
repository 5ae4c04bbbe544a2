package rlimiter_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

func TestStoredRateThatDiffersFromTheDefaultIsLogged(t *testing.T) {
	t.Parallel()
	calls := map[string]func(l *rlimiter.Limiter, n int64) error{
		"Acquire": func(l *rlimiter.Limiter, n int64) error { return l.Acquire(t.Context(), n) },
		"Allow": func(l *rlimiter.Limiter, n int64) error {
			d, err := l.Allow(t.Context(), n)
			if err == nil {
				require.True(t, d.Allowed)
				require.EqualValues(t, 3, d.Limit)
			}
			return err
		},
	}
	for method, call := range calls {
		for what, c := range map[string]struct {
			option  rlimiter.LimiterOption
			n       int64
			wantErr error
			want    string // the default in the log
		}{
			"same":       {rlimiter.Default(rlimiter.Overall, 3, time.Hour, rlimiter.KeepAlive(time.Hour)), 1, nil, ""},
			"number":     {rlimiter.Default(rlimiter.Overall, 10, time.Hour), 1, nil, "10 per 1h0m0s, Overall"},
			"above rate": {rlimiter.Default(rlimiter.Overall, 10, time.Hour), 4, holdfast.ErrInvalid, "10 per 1h0m0s, Overall"},
			"interval":   {rlimiter.Default(rlimiter.Overall, 3, time.Second), 1, nil, "3 per 1s, Overall"},
			"kind":       {rlimiter.Default(rlimiter.PerClient, 3, time.Hour), 1, nil, "3 per 1h0m0s, PerClient"},
		} {
			var log redistest.Diary
			client, key := clienttest.Connect(t, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))), t.Name()+method+what
			set(t, client.RateLimiter(key), 3, time.Hour)
			for range 2 {
				require.ErrorIs(t, call(client.RateLimiter(key, c.option), c.n), c.wantErr, key)
			}
			require.NoError(t, client.Close()) // flushes the log
			require.Equal(t, min(len(c.want), 1), strings.Count(log.String(), "a stored limit differs"), key)
			if c.want != "" {
				require.Contains(t, log.String(), `stored="3 per 1h0m0s, Overall" default="`+c.want+`" remedy="call EnsureRate`)
			}
		}
	}
}
