package script

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// maxUnbatched is how many commands may be in flight to one server before pipelining starts. Further
	// commands wait for the first reply, and are then sent as one batch.
	maxUnbatched = 2
	// maxBatchWait is how long a batch waits for that reply. After that the server or a connection is stuck.
	maxBatchWait = 10 * time.Millisecond
	// maxBatchSize keeps a batch from delaying the server's other clients for long.
	maxBatchSize = 100
)

// lane tracks the commands to one server. Runner.mu guards it.
type lane struct {
	inFlight chan struct{} // a semaphore: one element per command or batch in flight
	next     *batch        // the batch that is being filled, or nil
}

// batch is the commands of one pipeline. The caller that adds the first command sends it.
type batch struct {
	cmds []redis.Cmder
	full chan struct{} // closed when it reaches maxBatchSize
	done chan struct{} // closed when all commands have their results
}

// laneLocked returns the lane to a server, and creates it if necessary.
func (r *Runner) laneLocked(server string) *lane {
	if r.lanes[server] == nil {
		r.lanes[server] = &lane{inFlight: make(chan struct{}, maxUnbatched)}
	}
	return r.lanes[server]
}

// send sends one command, and returns its result and the number of replicas that acknowledged it. With load it
// sends the script's source.
func (r *Runner) send(ctx context.Context, c *Call, t text, load bool) (val any, acks int64, err error) {
	if r.needsReplicas(c) {
		return r.sendReplicated(ctx, c, t, load)
	}
	if c.timeout > 0 {
		bound, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		ctx = bound
	}
	if c.Inline {
		ctx = r.inlineContext()
		defer func() { // the caller might recover a panic, and the reply would never be handled
			if p := recover(); p != nil {
				err = fmt.Errorf("a hook of the go-redis client panicked: %v", p)
			}
		}()
	}
	cmd := c.command(ctx, t, load)
	val, err = result(cmd, r.dispatch(ctx, c, cmd))
	return val, 0, err
}

// dispatch sends a command, alone or in a batch, and blocks until it has a result.
func (r *Runner) dispatch(ctx context.Context, c *Call, cmd command) error {
	server, _ := r.Server(c.keys[0]).(string)
	if server == "" && r.cluster != nil {
		return r.sendAlone(ctx, c, cmd)
	}
	r.mu.Lock()
	l := r.laneLocked(server)
	select {
	case l.inFlight <- struct{}{}:
		defer func() { <-l.inFlight }()
	default:
		if !c.hasOwnTimeout() {
			return r.joinBatchAndUnlock(ctx, server, l, c, cmd)
		}
	}
	r.mu.Unlock()
	return r.sendAlone(ctx, c, cmd)
}

// joinBatchAndUnlock adds a command to the lane's next batch, and blocks until it has a result.
func (r *Runner) joinBatchAndUnlock(ctx context.Context, server string, l *lane, c *Call, cmd command) error {
	first := l.next == nil
	if first {
		l.next = &batch{full: make(chan struct{}), done: make(chan struct{})}
	}
	b := l.next
	b.cmds = append(b.cmds, cmd)
	if len(b.cmds) == maxBatchSize {
		l.next = nil
		close(b.full)
	}
	r.mu.Unlock()
	if !first {
		<-b.done
		return cmd.Err()
	}
	defer close(b.done)
	stuck := false
	select {
	case l.inFlight <- struct{}{}:
		defer func() { <-l.inFlight }()
	case <-b.full:
	case <-time.After(maxBatchWait):
		stuck = true
		r.lastWasFast.Store(false)
	}
	r.mu.Lock()
	if l.next == b {
		l.next = nil
	}
	if stuck && r.lanes[server] == l { // later commands get a new lane with nothing in flight
		delete(r.lanes, server)
	}
	r.mu.Unlock()
	if len(b.cmds) == 1 {
		return r.sendAlone(ctx, c, cmd)
	}
	r.exec(ctx, r.rdb.Pipeline(), b.cmds...)
	if r.cluster != nil {
		markMaybeRan(b.cmds)
	}
	return cmd.Err()
}

// exec sends commands in a pipeline and leaves each with its own result. Commands that a hook blocked get the
// hook's error. When a cluster pipeline is canceled during a redirection, go-redis sets the context's error on
// all commands, so exec clears it from those that got a reply.
func (r *Runner) exec(ctx context.Context, pipe redis.Pipeliner, cmds ...redis.Cmder) {
	ctx, cancel := r.sendContext(ctx)
	defer cancel()
	_ = pipe.BatchProcess(ctx, cmds...) // only queues them
	_, err := pipe.Exec(ctx)
	for _, cmd := range cmds {
		switch script, ok := cmd.(command); {
		case !ok && len(cmds) == 1 && cmd.Err() == nil, ok && cmd.Err() == nil && script.Val() == nil:
			cmd.SetErr(err)
		case ok && script.Val() != nil && errors.Is(mapConnectTimeout(cmd.Err()), errNoConnection):
			cmd.SetErr(nil)
		}
	}
}

// sendAlone sends one command without batching.
func (r *Runner) sendAlone(ctx context.Context, c *Call, cmd command) error {
	if !c.hasOwnTimeout() {
		bound, cancel := r.sendContext(ctx)
		defer cancel()
		ctx = bound
	}
	if c.Inline { // it fails quickly, and looking at the pool would slow the fast path
		return r.rdb.Process(ctx, cmd)
	}
	return r.process(ctx, c.keys[0], cmd)
}

// errEmptyReply means that a go-redis hook or a proxy suppressed an error. No script of this module returns nil.
var errEmptyReply = errors.New("go-redis returned neither a reply nor an error: a hook or a proxy suppresses errors")

// result returns the value or error of a command for which go-redis returned err.
func result(cmd command, err error) (any, error) {
	switch {
	case IsNil(err), err == nil && cmd.Val() == nil:
		return nil, errEmptyReply
	case err != nil:
		return nil, Named(cmd.Name(), mapConnectTimeout(err))
	}
	return cmd.Val(), nil
}
