package dial

import (
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// longDelay is the least timeout or backoff that was probably meant in milliseconds. In a URL, a number without a unit
// is in seconds.
const longDelay = 100 * time.Second

// Delay is a timeout or a backoff of go-redis.
type Delay struct {
	Parameter string // its name in a URL
	Value     time.Duration
}

// findLongDelays sets u.LongDelays. typed has the value of each parameter as it was written.
func (u *URL) findLongDelays(typed map[string]string) {
	o := &u.Options
	for _, d := range longDelays(o.ReadTimeout, o.WriteTimeout, o.PoolTimeout, o.DialTimeout, o.DialerRetryTimeout, o.MinRetryBackoff, o.MaxRetryBackoff) {
		if _, err := strconv.Atoi(typed[d.Parameter]); err == nil {
			u.LongDelays = append(u.LongDelays, d)
		}
	}
}

// LongDelaysOf is URL.LongDelays for a go-redis client. Its URL is unknown, so only the values count.
func LongDelaysOf(rdb redis.UniversalClient) []Delay {
	var long []Delay
	var read time.Duration
	switch c := transport.Unwrap(rdb).(type) {
	case *redis.Client:
		o := c.Options()
		read = o.ReadTimeout
		long = longDelays(read, o.WriteTimeout, o.PoolTimeout, o.DialTimeout, o.DialerRetryTimeout, o.MinRetryBackoff, o.MaxRetryBackoff)
	case *redis.ClusterClient:
		o := c.Options()
		read = o.ReadTimeout
		long = longDelays(read, o.WriteTimeout, o.PoolTimeout, o.DialTimeout, o.DialerRetryTimeout, o.MinRetryBackoff, o.MaxRetryBackoff)
	}
	// go-redis derives these two defaults from the read timeout.
	return slices.DeleteFunc(long, func(d Delay) bool {
		return d == Delay{"write_timeout", read} || d == Delay{"pool_timeout", read + time.Second}
	})
}

func longDelays(read, write, pool, dial, dialRetry, minBackoff, maxBackoff time.Duration) []Delay {
	return slices.DeleteFunc([]Delay{
		{"read_timeout", read},
		{"write_timeout", write},
		{"pool_timeout", pool},
		{"dial_timeout", dial},
		{"dialer_retry_timeout", dialRetry},
		{"min_retry_backoff", minBackoff},
		{"max_retry_backoff", maxBackoff},
	}, func(d Delay) bool { return d.Value < longDelay })
}
