package dial

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

const (
	// ShortRestart is the downtime that Defaults.RedialFor outlasts with WithoutRestartPause.
	ShortRestart = 500 * time.Millisecond
	redialDelay  = 50 * time.Millisecond
)

// redials repeats refused dials for a limited time after the first refusal. Only a successful dial allows another such period, so
// that a long outage doesn't delay infrequent calls.
//
// After as many failed dials as its pool has connections, go-redis stops dialing for a second, which a busy client reaches in any
// restart. Its DialerRetries would also repeat a dial that hangs, and would delay every command of a long outage.
type redials struct {
	limit time.Duration

	mu    sync.Mutex
	until time.Time // zero if no dial was refused since the last one that succeeded
}

// isDue records the outcome of a dial, and reports whether to repeat the dial.
func (r *redials) isDue(err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	isRefused := script.IsRefusedDial(err)
	if err == nil {
		r.until = time.Time{}
	} else if isRefused && r.until.IsZero() {
		r.until = time.Now().Add(r.limit)
	}
	return isRefused && time.Now().Before(r.until)
}
