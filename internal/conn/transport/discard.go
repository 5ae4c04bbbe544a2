package transport

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// When an address moves to a new primary, as a DNS name or a proxy does in a failover, open connections stay with the
// old one. go-redis closes one connection per READONLY reply, and none if a proxy rewords the reply. Each of the
// others would cost a retry, and would answer queries from stale data. So the first such reply closes them all.
//
// A NAT or firewall may drop all idle connections without telling either side. Each would then cost a read timeout,
// and two of those exhaust a call. So the first timeout closes them all, too.

// discardTimeout limits the wait for a connection, in case another goroutine took the last idle one.
const discardTimeout = 50 * time.Millisecond

// quietPeriod is how long a client must have been without replies for a short timeout to close idle connections.
// In a busy client such a timeout more likely means a slow server, which new connections would slow down further.
const quietPeriod = time.Second

// errDiscard is the error that go-redis hooks see for each connection that is closed.
var errDiscard = errors.New("holdfast: closing an idle connection that may be dead, or lead to a server that is not the primary")

// unsendable is an argument that can't be encoded. go-redis then sends nothing and closes the connection. It has no
// other way to close a connection of its pipeline pool, or one behind a wrapper.
type unsendable struct{}

// MarshalBinary implements encoding.BinaryMarshaler.
func (unsendable) MarshalBinary() ([]byte, error) { return nil, errDiscard }

// isDemoted reports whether err shows that its connection leads to a server that is not the primary.
func (t *Transport) isDemoted(err error) bool {
	inFailover := t.cluster == nil && hasReplyPrefix(err, "MOVED") && !isMisconfigured(err)
	return inFailover || hasReplyPrefix(err, "READONLY", "MASTERDOWN")
}

// suggestsDeadConns reports whether the failure of a call is a reason to distrust the idle connections.
func (t *Transport) suggestsDeadConns(c *script.Call, sentAt time.Time, got outcome) bool {
	// A timeout of a new connection says nothing about the others. go-redis strips the OpError from it, except at the
	// fixed deadline of an inline command. That command then hasn't been written.
	_, hasOpError := errors.AsType[*net.OpError](got.err)
	if isNewConn := !hasOpError || c.Inline && !got.hasUnseenRun; isNewConn || failureOf(got.err) != failTimeout {
		return false
	}
	return !hasOwnTimeout(c) || sentAt.Sub(t.createdAt)-time.Duration(t.lastAnswered.Load()) > quietPeriod
}

func idleConns(rdb redis.UniversalClient) (n uint32) {
	if stats := rdb.PoolStats(); stats != nil {
		if n = stats.IdleConns; stats.PipelineStats != nil {
			n += stats.PipelineStats.IdleConns
		}
	}
	return n
}

// discardIdleConns closes the idle connections to the server, because of a command that was sent at sentAt.
// It does nothing if they were closed since then. If another goroutine is closing them it waits, so that the caller's
// retry doesn't get one of them.
func (s *server) discardIdleConns(sentAt time.Time) {
	if s.node == nil {
		return // the node is unknown, so the retry loads the topology first
	}
	_, _, _ = s.discards.running.Do("", func() (any, error) { // has no result
		if !s.discards.last.After(sentAt) {
			discardPools(s.node)
			s.discards.last = time.Now()
		}
		return nil, nil
	})
}

// discards is when the idle connections of a server were closed.
type discards struct {
	running singleflight.Group
	last    time.Time // only the running function uses it
}

// discardPools closes the idle connections of a node's main pool and of its pipeline pool.
func discardPools(node redis.UniversalClient) {
	stats := node.PoolStats()
	if stats == nil {
		return
	}
	discard(func() uint32 { return node.PoolStats().IdleConns }, node.Process)
	if stats.PipelineStats != nil {
		discard(func() uint32 { return node.PoolStats().PipelineStats.IdleConns }, func(ctx context.Context, cmd redis.Cmder) error {
			_, err := node.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Process(ctx, cmd) })
			return err
		})
	}
}

// discard closes the idle connections of the pool that process uses. It counts them before each command, which would
// otherwise dial a server that may be unresponsive. The hooks of go-redis see a failed PING for each.
func discard(idle func() uint32, process func(context.Context, redis.Cmder) error) {
	for left := idle(); left > 0 && idle() > 0; left-- {
		ctx, cancel := context.WithTimeout(context.Background(), discardTimeout)
		err := process(ctx, newCommand(ctx, "ping", unsendable{}))
		cancel()
		if !isAny(err, errDiscard, ErrClosedByServer) {
			return // there was no idle connection, or the client is closed
		}
	}
}
