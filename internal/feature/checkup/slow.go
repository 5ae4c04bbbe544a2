package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/pace"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

const (
	// repliesPerStep covers a new connection, the load of a script, and the command itself.
	repliesPerStep = 10
	// roundTrips is how many commands are timed, unless that takes longer than the command timeout.
	roundTrips = 9
	// alwaysSlow is the time of a reply that is slow however long the command timeout is.
	alwaysSlow = 300 * time.Millisecond
	// slowAdvice is for replies that are slow, for whatever reason.
	slowAdvice = "look for slow commands with SLOWLOG GET and check the CPU of Redis"
	// timeoutAdvice follows slowAdvice if the command timeout is too short for the replies.
	timeoutAdvice = "; if it is only far away, raise WithCommandTimeout"
)

// timeout returns how long one step may take. A client keeps its connections, but the checks may have to open one for a step.
func (c checkup) timeout() time.Duration {
	return max(c.svc.CommandTimeout, repliesPerStep*c.slowReply)
}

func isSlow(reply, commandTimeout time.Duration) bool {
	return reply > alwaysSlow || strains(reply, commandTimeout)
}

// strains reports whether a reply takes a thirtieth of the command timeout, which is 100 ms by default.
func strains(reply, commandTimeout time.Duration) bool { return reply > commandTimeout/30 }

// runAllowingForSlowServer is run, but doesn't take a slow server for one that hangs.
func (c checkup) runAllowingForSlowServer(ctx context.Context) ([]Check, error) {
	checks, err := c.run(ctx)
	if err != nil {
		return nil, err
	}
	replies := c.timeSilentNodes(ctx, checks)
	if ctx.Err() != nil || task.IsClosed(c.svc.Tasks.Done()) {
		return nil, c.interrupted(ctx, nil)
	}
	limit := c.transport.Timeouts().Unavailable()
	for _, reply := range replies {
		if isSlow(reply, c.svc.CommandTimeout) && reply < limit {
			c.slowReply = max(c.slowReply, reply)
		}
	}
	if c.slowReply > 0 {
		if checks, err = c.run(ctx); err != nil {
			return nil, err
		}
	}
	for i, check := range checks {
		if node, ok := silentNode(check); ok && replies[node] >= limit {
			checks[i] = c.overdue(replies[node])
			if node != "" {
				checks[i].locate(node)
			}
			checks = append(checks, passed(Connection, "Redis replies"))
		}
	}
	return checks, nil
}

// overdue returns the result for a server whose replies outlast timeouts.Set.Unavailable.
func (c checkup) overdue(reply time.Duration) Check {
	limit := "the client waits only"
	advice := ", and any read_timeout with it"
	if stall := c.transport.Timeouts().Stall; stall > 0 {
		limit = "the client counts Redis as unavailable after"
		needed := max(stall, 2*reply.Round(time.Second))
		advice = fmt.Sprintf(" to at least %v, because half of it replaces the %v for which a command keeps its TLS connection", 2*needed, stall)
	}
	err := fmt.Errorf("%w: it is slow: a reply takes %v, but %s %v", errs.ErrUnavailable, reply.Round(time.Millisecond), limit, c.transport.Timeouts().Unavailable())
	return problem(RoundTrip, Failed, err, slowAdvice+timeoutAdvice+advice)
}

// silentNode reports whether check failed for lack of a reply. It returns the address of the node if that is known, on a cluster.
func silentNode(check Check) (addr string, ok bool) {
	node, _ := errors.AsType[nodeError](check.Err)
	return node.addr, check.Name == Connection && errs.MentionsTimeout(check.Err)
}

// timeSilentNodes returns how long each server at which a check has timed out takes for one reply, or 0 if it sends none.
func (c checkup) timeSilentNodes(ctx context.Context, checks []Check) map[string]time.Duration {
	var nodes []string
	for _, check := range checks {
		if node, ok := silentNode(check); ok && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.svc.Tasks.Context(), cancel)()
	times := make([]time.Duration, len(nodes))
	task.Each(len(nodes), concurrency, func(i int) error {
		probe := pace.NewProbe(transport.Unwrap(c.transport.Bare()))
		if nodes[i] != "" && c.svc.Runner.IsCluster {
			probe.Addrs = nodes[i : i+1]
		}
		times[i] = probe.Measure(ctx).Reply
		return nil
	})
	replies := make(map[string]time.Duration)
	for i, node := range nodes {
		replies[node] = times[i]
	}
	return replies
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
	if reply := times[len(times)-2]; isSlow(reply, commandTimeout) {
		advice := slowAdvice
		if strains(reply, commandTimeout) {
			advice += timeoutAdvice
		}
		return advised(RoundTrip, fmt.Sprintf("replies are slow: %v to %v, median %v", round(0), round(len(times)-1), round(len(times)/2)), advice)
	}
	return passed(RoundTrip, round(len(times)/2).String())
}
