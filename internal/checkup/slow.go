package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/transport"
)

const (
	// repliesPerStep covers a new connection, the load of a script, and the command itself.
	repliesPerStep = 10
	// roundTrips is how many commands are timed, unless that takes longer than the command timeout.
	roundTrips = 9
	// slowAdvice is for replies that are slow, for whatever reason.
	slowAdvice = "look for slow commands with SLOWLOG GET and check the CPU of Redis; if it is only far away, raise WithCommandTimeout"
)

// timeout returns how long one step may take. A client keeps its connections, but the checks may have to open one for a step.
func (c checkup) timeout() time.Duration {
	return max(c.svc.CommandTimeout, repliesPerStep*max(c.slowReply, c.svc.Runner.RoundTrip()))
}

// isSlow reports whether a reply takes a thirtieth of the command timeout, which is 100 ms by default.
func isSlow(reply, commandTimeout time.Duration) bool { return reply > commandTimeout/30 }

// runPatiently is run, but doesn't take a slow server for one that hangs.
func (c checkup) runPatiently(ctx context.Context) ([]Check, error) {
	checks, err := c.run(ctx)
	if err != nil {
		return nil, err
	}
	connection := checks[slices.Index(names, Connection)]
	if !errs.MentionsTimeout(connection.Err) {
		return checks, nil
	}
	node, _ := errors.AsType[nodeError](connection.Err)
	c.slowReply = transport.TimeReply(ctx, c.transport.Bare(), node.addr)
	switch limit := c.transport.ReadTimeout(); {
	case !isSlow(c.slowReply, c.svc.CommandTimeout):
		return checks, nil
	case c.slowReply < limit:
		return c.run(ctx)
	default:
		err := fmt.Errorf("%w: it is slow: a reply takes %v, but the client waits only %v", errs.ErrUnavailable, c.slowReply.Round(time.Millisecond), limit)
		tooSlow := problem(RoundTrip, Failed, err, slowAdvice+", and any read_timeout with it")
		if node.addr != "" {
			tooSlow.locate(node.addr)
		}
		return merge([]Check{passed(Connection, "Redis replies"), tooSlow}), nil
	}
}

// checkRoundTrip measures how long the primary that serves key takes to reply to a script.
func (c checkup) checkRoundTrip(ctx context.Context, key string) Check {
	const least = 3
	var times []time.Duration
	for begin := time.Now(); len(times) < least || len(times) < roundTrips && time.Since(begin) < c.svc.CommandTimeout; {
		start := time.Now()
		if err := c.do(ctx, script.NewCall(commandsScript, []string{key})).Err; err != nil {
			return blame(err)
		}
		times = append(times, time.Since(start))
	}
	return judgeRoundTrip(times, c.svc.CommandTimeout)
}

// judgeRoundTrip warns if more than one reply was slow. One may be a pause of this process. It sorts times.
func judgeRoundTrip(times []time.Duration, commandTimeout time.Duration) Check {
	slices.Sort(times)
	round := func(i int) time.Duration { return times[i].Round(10 * time.Microsecond) }
	if isSlow(times[len(times)-2], commandTimeout) {
		return advised(RoundTrip, fmt.Sprintf("replies are slow: %v to %v, median %v", round(0), round(len(times)-1), round(len(times)/2)), slowAdvice)
	}
	return passed(RoundTrip, round(len(times)/2).String())
}
