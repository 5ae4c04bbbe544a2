package script

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// direct is how many commands go to a server by themselves, side by side. Further ones
	// wait for the first answer, and then travel together.
	direct = 2
	// longestJoin is how long they wait. A server that takes longer hangs, or a connection does.
	longestJoin = 10 * time.Millisecond
	// largestGroup keeps other clients of the server from waiting for long.
	largestGroup = 100
)

// lanes are the ways to the servers: one, or that of each node of a cluster.
type lanes struct {
	mu       sync.Mutex
	byServer map[any]*lane
	quick    atomic.Bool  // the last command had its answer at once
	took     atomic.Int64 // how long the last answer took, as a time.Duration
}

// lane is what is on its way to one server, for as long as there is something. The mutex of
// lanes guards it.
type lane struct {
	server   any
	inFlight int
	next     *group // waits to go
}

// group is commands that travel in one pipeline. The caller that brings the first one sends them.
type group struct {
	cmds []redis.Cmder
	free chan struct{} // closed when it may go
	back chan struct{} // closed when all have their answers
}

// exec sends a pipeline. Each of its commands has an error of its own; those that a hook kept back
// have the hook's. On a cluster, where some may have to be sent to another node, go-redis gives the end of
// the context to all, also to those that were answered.
func exec(ctx context.Context, pipe redis.Pipeliner) {
	cmds, err := pipe.Exec(ctx)
	if err == nil {
		return
	}
	for _, cmd := range cmds {
		cmd, ok := cmd.(command)
		switch {
		case !ok:
		case cmd.Err() == nil && cmd.Val() == nil:
			cmd.SetErr(err)
		case cmd.Val() != nil && connected(cmd.Err()) == errNoConnection: //nolint:errorlint // as connected returns it
			cmd.SetErr(nil)
		}
	}
}

// doubt has commands count as sent that a node of a cluster didn't take: go-redis sends them again in a
// second pipeline, and leaves the first error if that one breaks.
func doubt(cmds []redis.Cmder) {
	for _, cmd := range cmds {
		var op *net.OpError
		err := cmd.Err()
		if redis.HasErrorPrefix(err, "MOVED") || redis.HasErrorPrefix(err, "ASK") || errors.As(err, &op) && op.Op == "dial" {
			cmd.SetErr(fmt.Errorf("no answer after a redirection: %v", err)) //nolint:errorlint // it must not look like one that wasn't sent
		}
	}
}

// to returns the lane to a server. It needs mu.
func (x *lanes) to(server any) *lane {
	l := x.byServer[server]
	if l == nil {
		if x.byServer == nil {
			x.byServer = make(map[any]*lane)
		}
		l = &lane{server: server}
		x.byServer[server] = l
	}
	return l
}

// join adds a command to the group that goes next, and reports whether it is the first.
func (l *lane) join(cmd command) (g *group, first bool) {
	g = l.next
	if first = g == nil; first {
		g = &group{free: make(chan struct{}), back: make(chan struct{})}
		l.next = g
	}
	g.cmds = append(g.cmds, cmd)
	if len(g.cmds) == largestGroup {
		l.release()
	}
	return g, first
}

// release lets the next group go.
func (l *lane) release() {
	if l.next != nil {
		l.inFlight++
		close(l.next.free)
		l.next = nil
	}
}

// depart waits until a group may go, and returns the lane that it takes: a new one if nothing
// moves on its own.
func (x *lanes) depart(l *lane, g *group) *lane {
	timer := time.NewTimer(longestJoin)
	defer timer.Stop()
	select {
	case <-g.free:
		return l
	case <-timer.C:
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if l.next != g { // it was let go just now
		return l
	}
	l.next = nil
	if x.byServer[l.server] == l {
		delete(x.byServer, l.server)
	}
	l = x.to(l.server)
	l.inFlight++
	return l
}

// landed notes that a command, or a group, has its answer.
func (x *lanes) landed(l *lane) {
	x.mu.Lock()
	defer x.mu.Unlock()
	l.inFlight--
	if l.inFlight < direct {
		l.release()
	}
	if l.inFlight == 0 && x.byServer[l.server] == l {
		delete(x.byServer, l.server)
	}
}
