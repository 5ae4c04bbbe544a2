package redistest

import (
	"fmt"
	"testing"
	"time"
)

const pollEvery = 2 * time.Millisecond

// Eventually polls cond until it returns true. If that takes longer than within, it fails the test with msg,
// formatted with args. Prefer waiting for an event where there is one. Call it from the test's goroutine.
func Eventually(tb testing.TB, within time.Duration, cond func() bool, msg string, args ...any) {
	tb.Helper()
	if !poll(within, cond) {
		tb.Fatalf("not within %v: %s", within, fmt.Sprintf(msg, args...))
	}
}

// poll calls cond immediately, at every tick, and once more at the timeout, because a slow machine may have skipped
// the ticks.
func poll(within time.Duration, cond func() bool) bool {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	timeout := time.NewTimer(within)
	defer timeout.Stop()
	for {
		if cond() {
			return true
		}
		select {
		case <-tick.C:
		case <-timeout.C:
			return cond()
		}
	}
}
