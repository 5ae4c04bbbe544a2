package redistest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitsEndAtTheirEvent(t *testing.T) {
	n := 0
	Eventually(t, func() bool { n++; return n == 3 }, "never")
	require.Equal(t, 3, n)

	c := make(chan int, 1)
	c <- 7
	require.Equal(t, 7, Receive(t, c, "never"))
}

func TestWaitsFailAfterHang(t *testing.T) {
	for name, wait := range map[string]func(testing.TB){
		"Eventually": func(tb testing.TB) { Eventually(tb, func() bool { return false }, "saw %d", 7) },
		"Receive":    func(tb testing.TB) { Receive(tb, make(chan int), "saw 7") },
	} {
		synctest.Test(t, func(t *testing.T) {
			tb, start := &fakeTB{TB: t}, time.Now()
			require.True(t, tb.run(func() { wait(tb) }), name)
			require.InDelta(t, Hang, time.Since(start), float64(pollEvery), name)
			require.Equal(t, []string{"not within 1m0s: saw 7"}, tb.lines, name)
		})
	}
}
