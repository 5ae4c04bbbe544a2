package throttle

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// burstTime is how much of its rate a bucket saves up, and how much it can owe.
const burstTime = 200 * time.Millisecond

// bucket is a token bucket that starts full.
type bucket struct {
	interval time.Duration // between two tokens
	nextAt   time.Time     // from then on it has a token
}

// newBucket returns a bucket. With the rate 0 it is always empty.
func newBucket(perSecond int) bucket {
	if perSecond == 0 {
		return bucket{nextAt: forever}
	}
	return bucket{interval: time.Second / time.Duration(perSecond)}
}

func (b *bucket) isEmpty(now time.Time) bool { return now.Before(b.nextAt) }

// take removes a token, even from an empty bucket.
func (b *bucket) take(now time.Time) {
	if b.nextAt.Before(now.Add(burstTime)) {
		b.nextAt = task.Later(b.nextAt, now.Add(-burstTime)).Add(b.interval)
	}
}
