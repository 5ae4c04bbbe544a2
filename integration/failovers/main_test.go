// Package failovers injects faults repeatedly and measures the results: whether a holder is notified before another
// acquires, what a failover loses with and without replica acknowledgments, how soon work resumes, whether a job runs
// once, and whether there is one leader at a time. docs/reliability.md states the outcomes.
//
// Each trial has two forms. The test is short. The benchmark is long, checks its target and prints its measurements; make
// bench PART=trials runs it. Most tests wait only for events. Those in which a lease must expire, a thousand must be renewed in time, or
// a server must be declared dead, need the wall clock, and have the build tag "verify".
package failovers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// server is shared by the trials that don't disrupt it.
var server *redistest.Server

//go:noinline
func TestMain(m *testing.M) {
	redis.SetLogger(silent{}) // it logs every broken connection
	redistest.Main(m, func(s *redistest.Server) { server = s })
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// quiet is the topology option of trials in which no server is to be declared dead.
var quiet = topology.Options{DownAfter: redistest.Hang}

// noTimeout keeps a client's calls from timing out.
var noTimeout = holdfast.WithCommandTimeout(redistest.Hang)

// party is a holdfast client with its own go-redis client. A trial's clients are closed before the next trial's
// servers start.
type party struct {
	*holdfast.Client
	rdb redis.UniversalClient
}

func newParty(tb testing.TB, rdb redis.UniversalClient, opts ...holdfast.Option) *party {
	tb.Helper()
	c, err := holdfast.New(rdb, opts...)
	require.NoError(tb, err)
	p := &party{Client: c, rdb: rdb}
	tb.Cleanup(p.close)
	return p
}

// close closes both clients. It is idempotent.
func (p *party) close() {
	_ = p.Close()     // holds that are left to expire are not an error
	_ = p.rdb.Close() // closed before, or connections that were broken
}

func closeAll(parties ...*party) {
	var wg sync.WaitGroup
	for _, p := range parties {
		wg.Go(p.close)
	}
	wg.Wait()
}

// spread is a sample of durations.
type spread []time.Duration

func (s spread) sorted() spread {
	s = slices.Clone(s)
	slices.Sort(s)
	return s
}

func (s spread) min() time.Duration    { return s.at(0) }
func (s spread) median() time.Duration { return s.at(0.5) }
func (s spread) max() time.Duration    { return s.at(1) }

// at returns a quantile.
func (s spread) at(part float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	return s.sorted()[int(part*float64(len(s)-1))]
}

// report reports s as benchmark metrics, in milliseconds.
func (s spread) report(b *testing.B, what string) {
	b.ReportMetric(ms(s.median()), "ms_"+what+"_median")
	b.ReportMetric(ms(s.max()), "ms_"+what+"_max")
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }

// millis is a duration as the tables show it.
func millis(d time.Duration) string {
	if d < 10*time.Millisecond && d > -10*time.Millisecond {
		return fmt.Sprintf("%.1f ms", ms(d))
	}
	return fmt.Sprintf("%.0f ms", ms(d))
}

// printTable prints rows as markdown, the first one as the head.
func printTable(rows [][]string) {
	fmt.Println()
	for i, row := range rows {
		fmt.Println("| " + strings.Join(row, " | ") + " |")
		if i == 0 {
			fmt.Println("|" + strings.Repeat("---|", len(row)))
		}
	}
	fmt.Println()
}
