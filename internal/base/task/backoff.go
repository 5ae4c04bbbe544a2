package task

import (
	"math/rand/v2"
	"time"
)

// Backoff is a delay that doubles after each failure.
type Backoff struct{ First, Max time.Duration }

// After returns the delay that follows last, which is 0 at the first failure.
func (b Backoff) After(last time.Duration) time.Duration { return min(max(2*last, b.First), b.Max) }

// Jitter returns a random time from half of d to d, so that what has failed together doesn't retry together.
func Jitter(d time.Duration) time.Duration { return d - rand.N(d/2+1) }
