package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/holdfast-go/holdfast"
)

const (
	// usualTimeout and longestTimeout are the default and the maximum of holdfast.WithCommandTimeout.
	usualTimeout, longestTimeout = 3 * time.Second, time.Minute
	// repliesPerCommand covers a new connection, the load of a script, and the command itself.
	repliesPerCommand = 10
	// unmeasuredReadTimeout limits a read_timeout that no slow reply justifies, so that a renewal can still be retried.
	unmeasuredReadTimeout = 10 * time.Second
)

// adaptation says how far a command adapts to a slow Redis.
type adaptation uint8

const (
	// asNeeded is for a command that an operator needs most when Redis is slow.
	asNeeded adaptation = iota
	// asURLAllows is for run and doctor, which keep the timeouts of a service unless the URL has a longer read_timeout.
	asURLAllows
)

// allowForSlowRedis returns the option for a longer command timeout, or nil if the usual one will do. A
// service keeps its connections, but a command must first open one, which takes several replies.
func (p *program) allowForSlowRedis(ctx context.Context, how adaptation) holdfast.Option {
	probe, err := newProbe(p.redisURL())
	if err != nil { // Open reports it
		return nil
	}
	defer probe.close()
	allowed := longestTimeout
	if how == asURLAllows {
		allowed = 2 * min(probe.ReadTimeout, longestTimeout/2) // a client waits half of it for a reply
	}
	if allowed <= usualTimeout {
		return nil
	}
	pace := probe.Measure(ctx)
	needed := min(2*pace.Connect+repliesPerCommand*pace.Reply, allowed)
	isSlow := needed > usualTimeout
	if probe.isCluster { // the slowest node may be another than the one that has replied
		needed = max(needed, 2*min(probe.ReadTimeout, unmeasuredReadTimeout))
	}
	if needed <= usualTimeout {
		return nil
	}
	switch reply := pace.Reply.Round(time.Millisecond); {
	case how == asNeeded && isSlow:
		p.warnf("Redis is slow: a reply takes %v, after %v to connect", reply, pace.Connect.Round(time.Millisecond))
	case p.diagnoses && 2*reply >= usualTimeout:
		p.warnf("a reply takes %v, so locks work only in a service whose WithCommandTimeout is well above %v; the checks assume %v",
			reply, 2*reply, needed.Round(time.Second))
	case p.diagnoses:
		p.warnf("because of read_timeout, the checks assume WithCommandTimeout(%v)", needed.Round(time.Second))
	}
	return holdfast.WithCommandTimeout(needed)
}

var mentionsTimeout = regexp.MustCompile(`i/o timeout|timed out`)

// adviseOnTimeout adds to the error of a timeout what to do if Redis is only slow.
func adviseOnTimeout(err error) error {
	if !errors.Is(err, holdfast.ErrUnavailable) || !mentionsTimeout.MatchString(err.Error()) {
		return err
	}
	return fmt.Errorf("%w; if holdfast doctor finds Redis only slow, set a longer read_timeout in the URL, such as ?read_timeout=10s", err)
}
