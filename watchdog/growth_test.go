package watchdog

import (
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// One scan finds all leases that are due. If each batch needed another, renewing 100,000 would take longer than they
// last.
func TestOneScanRenewsAllBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { renewAll(t, 10_000) })
}

// The cost of one renewal doesn't grow with the number of leases.
func BenchmarkRenewalAmongMany(b *testing.B) {
	for _, n := range []int{1_000, 100_000} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			var took time.Duration
			for b.Loop() {
				took += renewAll(b, n)
			}
			b.ReportMetric(float64(took)/float64(b.N*n), "ns/renewal")
		})
	}
}

// renewAll returns how long a watchdog needs for n leases that are all due.
func renewAll(t testing.TB, n int) time.Duration {
	tasks := task.NewGroup()
	defer tasks.Wait()
	defer tasks.Stop()
	w := withoutGoroutine(Config{Lease: leaseTime, Batch: 100, Tasks: tasks, Log: slog.New(slog.DiscardHandler), Renew: renewed})
	sentAt := time.Now().Add(-w.period - w.tick)
	w.began = sentAt
	var k lossRecorder
	var renewal lease.Renewal
	all := make([]*Lease, n)
	for i := range all {
		all[i] = &Lease{Name: "n", Key: "n", Field: "c:o", Holder: &k, Renew: &renewal}
		all[i].Extend(sentAt, leaseTime)
		w.Keep(all[i])
	}
	began := time.Now()
	batches := w.scan(began)
	w.lastScan = time.Time{}
	for _, b := range batches {
		w.renew(b) // also sends the following batches
	}
	took := time.Since(began)
	require.Zero(t, w.lastScan, "a batch has scanned the leases")
	for _, l := range all {
		if l.Deadline().Before(began.Add(leaseTime / 2)) {
			t.Fatal("one wasn't renewed")
		}
	}
	return took
}
