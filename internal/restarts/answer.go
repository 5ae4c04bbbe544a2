package restarts

import (
	"strconv"
	"strings"
	"time"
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
func ParseAnswer(info string) (a Answer, ok bool) {
	a.Uptime = youth
	for line := range strings.Lines(info) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), ":"); name {
		case "run_id":
			a.RunID = value
		case "uptime_in_seconds":
			if seconds, err := strconv.ParseInt(value, 10, 32); err == nil {
				a.Uptime = time.Duration(seconds) * time.Second
			}
		case "io_threads_active":
			a.HasIOThreads = value == "1"
		}
	}
	return a, a.RunID != "" && a.RunID != "0" // ElastiCache Serverless always reports 0
}
