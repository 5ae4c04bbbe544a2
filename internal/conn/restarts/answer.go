package restarts

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/info"
)

// youth is the uptime from which a server with another run ID is no restart.
const youth = 30 * time.Second

// An Answer is what INFO server has said.
type Answer struct {
	RunID string
	// Uptime is the difference of two times in whole seconds, so it may be wrong by up to uptimeError.
	Uptime       time.Duration
	HasIOThreads bool
}

const uptimeError = time.Second

// ParseAnswer parses a reply to INFO server. It returns false if that has no run ID. A server without an uptime isn't young.
func ParseAnswer(reply string) (a Answer, ok bool) {
	fields := info.Parse(reply)
	a = Answer{RunID: fields.RunID(), Uptime: youth, HasIOThreads: fields["io_threads_active"] == "1"}
	if seconds, ok := fields.Int("uptime_in_seconds"); ok && seconds == int64(int32(seconds)) {
		a.Uptime = time.Duration(seconds) * time.Second
	}
	return a, a.RunID != ""
}
