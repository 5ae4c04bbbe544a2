package history

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Now returns the time used in all records: CLOCK_MONOTONIC, in nanoseconds.
func Now() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(fmt.Sprintf("history: no monotonic clock: %v", err)) // POSIX has it
	}
	return t.Nano()
}

// After returns at plus d.
func After(at int64, d time.Duration) int64 { return at + int64(d) }
