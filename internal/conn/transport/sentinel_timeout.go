package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// SentinelTimeoutHook is a hook for a failover client. It makes go-redis replace a sentinel that doesn't reply.
//
// go-redis asks one sentinel for the master's address during each dial. It moves on to the others after a failure,
// but not if the dial's context has ended. A sentinel whose packets are dropped uses up the whole DialTimeout, so
// it would be asked again and again. The hook presents that deadline as an I/O timeout.
type SentinelTimeoutHook struct{}

// DialHook implements redis.Hook.
func (SentinelTimeoutHook) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return next(ioDeadlineContext{ctx}, network, addr)
	}
}

// ProcessHook implements redis.Hook.
func (SentinelTimeoutHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

// ProcessPipelineHook implements redis.Hook.
func (SentinelTimeoutHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// ioDeadlineContext is a context whose Err is os.ErrDeadlineExceeded once its deadline has passed.
type ioDeadlineContext struct{ context.Context }

func (c ioDeadlineContext) Err() error {
	err := c.Context.Err()
	if errors.Is(err, context.DeadlineExceeded) {
		return os.ErrDeadlineExceeded
	}
	return err
}

// sentinelCheckInterval limits checkSentinelLocked, which costs the primary a connection.
const sentinelCheckInterval = 10 * time.Second

// checkSentinelLocked does the work of SentinelTimeoutHook for a failover client that may lack the hook, if err is a
// timeout while connecting. It calls the client's dialer, which drops a sentinel that doesn't reply, and only then
// chooses another. So that takes two calls.
func (s *server) checkSentinelLocked(now time.Time, err error) {
	if !errors.Is(err, errNoConnection) || now.Before(s.conns.sentinelCheckAt) || s.cfg.IsOwned || !IsFailover(s.node) {
		return
	}
	s.conns.sentinelCheckAt = now.Add(sentinelCheckInterval)
	o := s.node.(*redis.Client).Options()
	s.cfg.Tasks.Go(func() {
		if !redial(o) && !s.isClosed() {
			redial(o)
		}
	})
}

// redial calls the dialer of a failover client, and reports whether a sentinel has answered.
func redial(o *redis.Options) (hasSentinel bool) {
	ctx, cancel := context.WithTimeout(context.Background(), timeouts.Connect)
	defer cancel()
	conn, err := o.Dialer(ioDeadlineContext{ctx}, o.Network, o.Addr)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return err == nil || !strings.Contains(err.Error(), allSentinelsFailed)
}
