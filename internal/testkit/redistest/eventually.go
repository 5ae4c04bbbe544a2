package redistest

import (
	"fmt"
	"testing"
	"time"
)

const (
	// Hang is the timeout of everything that a test on a real server waits for. It only ends a test that hangs.
	Hang = time.Minute
	// Never is a lease, wait or poll interval that doesn't end during a test. It is far above Hang, so a waiter that
	// misses its wake-up fails the test.
	Never = time.Hour

	pollEvery = 2 * time.Millisecond
)

// Eventually polls cond until it returns true. After Hang it fails the test with msg, formatted with args. Prefer
// waiting for an event where there is one. Call it from the test's goroutine.
func Eventually(tb testing.TB, cond func() bool, msg string, args ...any) {
	tb.Helper()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for end := time.Now().Add(Hang); !cond(); <-tick.C {
		if time.Now().After(end) && !cond() { // the machine may have stalled since the last call
			tb.Fatalf("not within %v: %s", Hang, fmt.Sprintf(msg, args...))
		}
	}
}

// Receive returns the next value from c, or the zero value once c is closed. After Hang it fails the test with what.
// Call it from the test's goroutine.
func Receive[T any](tb testing.TB, c <-chan T, what string) T {
	tb.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(Hang):
		tb.Fatalf("not within %v: %s", Hang, what)
		panic("unreachable")
	}
}
