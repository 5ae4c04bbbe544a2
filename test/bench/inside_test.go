package bench

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Bar: a re-entry and its unlock take no command and at most 3 µs, as the median of the rounds.
func BenchmarkInside(b *testing.B) {
	const rounds, pairs = 21, 5000
	s := newSide(b, server.Options())
	l := s.Lock("inside")
	hold, err := l.Lock(b.Context())
	require.NoError(b, err)
	for b.Loop() {
		s.commands.Reset()
		var times []float64
		for range rounds {
			start := time.Now()
			for range pairs {
				pair(hold.Context(), b, l)
			}
			times = append(times, float64(time.Since(start).Nanoseconds())/pairs)
		}
		b.ReportMetric(median(times), "ns/pair")
		b.ReportMetric(float64(s.commands.Total())/(rounds*pairs), "commands/pair")
	}
	b.ReportMetric(0, "ns/op")
	require.NoError(b, hold.Unlock(b.Context()))
}
