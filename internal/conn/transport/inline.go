package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// fastReply is the longest that the last command may have taken for the next one to be sent inline.
const fastReply = 5 * time.Millisecond

// allowsInline reports whether a client may send commands inline, and so close their connections after script.ShortTimeout. That
// needs deadlines that limit a command, which they don't on a cluster, where go-redis may query the nodes first. It also
// needs a new connection to be cheap. A TLS handshake costs Redis milliseconds, and a failover client needs a sentinel.
func allowsInline(rdb redis.UniversalClient) bool {
	c, ok := rdb.(*redis.Client)
	if !ok {
		return false
	}
	o := c.Options()
	setsDeadlines := o.ContextTimeoutEnabled && o.ReadTimeout >= 0 && o.WriteTimeout >= 0
	return setsDeadlines && o.TLSConfig == nil && !IsFailover(c)
}

// CanSendInline implements script.Transport.
func (t *Transport) CanSendInline() bool {
	s := t.defaultServer
	return t.inline.isAllowed && t.inline.lastWasFast.Load() && !s.isMainPoolBusy.Load() && s.needsNoWait() && s.isIdle()
}

// inlineState is what inline commands share.
type inlineState struct {
	isAllowed   bool
	lastWasFast atomic.Bool // the last command got its reply within fastReply

	mu     sync.Mutex
	ctx    context.Context    // see context
	cancel context.CancelFunc // never called: the deadline cancels ctx
}

// context returns a context that expires in 40 to 50 ms. Commands in quick succession share one, because a
// timer per command would add 5% to an uncontended lock on loopback.
func (s *inlineState) context() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if end, _ := s.ctx.Deadline(); time.Until(end) < script.ShortTimeout*4/5 {
		s.ctx, s.cancel = context.WithTimeout(context.Background(), script.ShortTimeout)
	}
	return s.ctx
}
