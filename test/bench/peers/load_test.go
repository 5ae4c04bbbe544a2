package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// isServed sends one request.
func isServed(t *testing.T, target load.Target, timeout time.Duration) (served bool) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	require.NoError(t, target(ctx, load.Request{Work: func(context.Context) error {
		served = true
		return nil
	}}))
	return served
}

func TestEverySubjectServesExceptInABlip(t *testing.T) {
	srv := redistest.Start(t)
	server := srv.Client(t)
	for _, e := range experiments {
		for _, s := range e.subjects {
			t.Run(e.Title+"/"+s.name, func(t *testing.T) {
				require.NoError(t, server.FlushAll(t.Context()).Err())
				target, client, err := s.open(srv.Addr())
				require.NoError(t, err)
				defer client.Close()
				require.True(t, isServed(t, target, time.Minute))
				if e.blip.length == 0 {
					return
				}
				start := time.Now()
				require.NoError(t, s.blip(t.Context(), server, func() {
					served := isServed(t, target, 50*time.Millisecond)
					require.False(t, served && time.Since(start) < blipLength, "served during the blip")
				}))
				redistest.Eventually(t, func() bool { return isServed(t, target, time.Second) }, "served after the blip")
			})
		}
	}
}

func TestBusyNameIsMeasuredInRounds(t *testing.T) {
	e, err := experimentCalled("Limiter, 2,000 per second")
	require.NoError(t, err)
	e.rates = []float64{200}
	dir, read := copyOfPage(t)
	require.NoError(t, compareUnderLoad(t.Context(), loadPlan{experiments: []experiment{e}, rounds: 2, window: 100 * time.Millisecond}, dir))
	require.Regexp(t, `(?s)\*\*Limiter, 2,000 per second.*redis_rate.*range of 2 runs\. The control repeated \d of 4 runs`, read())
}

func TestLoadSectionHasMediansAndRanges(t *testing.T) {
	text, err := render(loadText, loadPage{Panels: []panel{
		{Title: "hard", Curves: []curve{{"holdfast", []point{{1000, series{1000, 1000, 1000}}, {2000, series{900, 0, 700}}}}}},
		{Title: "easy", Curves: []curve{{"alone", []point{{1000, series{1000}}, {2000, series{2000}}}}}},
	}})
	require.NoError(t, err)
	require.Contains(t, string(text), `| offered | 1,000 | 2,000 |
|---|--:|--:|
| holdfast | 1,000 | 700 (0–900) |

**easy:** all requests were served, up to 2,000 per second (alone).
`)
}
