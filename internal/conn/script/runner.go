package script

import (
	"log/slog"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/clock"
)

// Runner runs the calls of one client. The transport sets all its fields, which never change.
type Runner struct {
	Transport
	*Timing
	Setup
	// Clocks estimates the servers' clocks. Code that finds a timestamp in a reply passes it to Clocks.Observe.
	Clocks *clock.Clocks
	Log    *slog.Logger
	// Tasks owns the commands that Do no longer waits for.
	Tasks *task.Group
}

// Setup is what is known about a client's servers before any command.
type Setup struct {
	// IsCluster reports that the client is a cluster client.
	IsCluster bool
	// MayShard reports whether SPUBLISH may be used.
	MayShard bool
	// RequiresReplicas reports that the client has WithReplicas. For the default, see Server.Need.
	RequiresReplicas bool
	// Addr is the same in every process that uses the same server or cluster. It is empty if there is no such address,
	// as with Sentinel. DB is the number of the database at Addr.
	Addr string
	DB   int
}
