package holdfasthttp

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/rquota"
)

// announce adds the fields RateLimit-Policy and RateLimit, with one item for each limit.
func announce(h http.Header, limits []rquota.State, available []int64) {
	policies, states := make([]string, len(limits)), make([]string, len(limits))
	for i, s := range limits {
		quota, window := policy(s.Limit, s.Period)
		policies[i] = fmt.Sprintf("%q;q=%d;w=%d", s.Name, quota, window)
		states[i] = fmt.Sprintf("%q;a=%d;w=%d", s.Name, available[i], seconds(s.Reset))
	}
	// Add, because the fields are lists and a request may pass the middleware several times.
	h.Add("RateLimit-Policy", strings.Join(policies, ", "))
	h.Add("RateLimit", strings.Join(states, ", "))
}

// policy returns a rate as a quota and a window in seconds. The window is the fewest intervals that make whole seconds.
func policy(limit int64, interval time.Duration) (quota, window int64) {
	ms, periods := interval.Milliseconds(), int64(1)
	for ms*periods%1000 != 0 {
		periods++
	}
	return min(limit*periods, maxLimit), ms * periods / 1000
}

// available returns what remains of a limit, scaled to a second if its period is shorter. A burst counts only once.
func available(s rquota.State) int64 {
	periods := max(1000/max(s.Period.Milliseconds(), 1), 1)
	return min(s.Remaining+(periods-1)*min(s.Remaining, s.Limit), maxLimit)
}

// paced returns what can pass a bucket in the next second at an even pace, if that is more than it holds, and otherwise 0.
// A client that waited for the second to end would lose what overflows meanwhile.
func paced(s rquota.State) int64 {
	perSecond := float64(s.Limit) / s.Period.Seconds()
	if float64(s.Used+s.Remaining) >= perSecond {
		return 0
	}
	return int64(min(perSecond-float64(s.Used), maxLimit))
}
