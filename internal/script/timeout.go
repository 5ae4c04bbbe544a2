package script

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// fastReply is the longest that the last command may have taken for the next one to be sent inline.
	fastReply = 5 * time.Millisecond
	// inlineTimeout is the timeout of an inline command.
	inlineTimeout = 50 * time.Millisecond
)

// allowsInline reports whether a client may send commands inline, and so close their connections after inlineTimeout. That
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

// CanSendInline reports whether the next command is likely to get a prompt reply: the last one did, and none is
// in flight. The caller may then set Call.Inline and send on its own goroutine.
func (r *Runner) CanSendInline() bool {
	return r.inline.isAllowed && r.inline.lastWasFast.Load() && !r.fallback.isMainPoolBusy.Load() && r.fallback.isIdle()
}

// inlineState is what inline commands share.
type inlineState struct {
	isAllowed   bool
	lastWasFast atomic.Bool // the last command got its reply within fastReply

	mu     sync.Mutex
	ctx    context.Context    //nolint:containedctx // see context
	cancel context.CancelFunc // never called: the deadline cancels ctx
}

// hasOwnTimeout reports whether the call has a short timeout. Such a call is sent alone, as soon as there is a connection.
func (c *Call) hasOwnTimeout() bool { return c.Inline || c.timeout > 0 }

// context returns a context that expires in 40 to 50 ms. Commands in quick succession share one, because a
// timer per command would add 5% to an uncontended lock on loopback.
func (s *inlineState) context() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if end, _ := s.ctx.Deadline(); time.Until(end) < inlineTimeout*4/5 {
		s.ctx, s.cancel = context.WithTimeout(context.Background(), inlineTimeout)
	}
	return s.ctx
}

// WithShortTimeout returns c with a short timeout, for a caller that prefers a retry to a long wait. The timeout is
// the longest of waited, 50 ms and twice the last round trip. It returns c unchanged once the caller has waited
// 250 ms, or if commands wait for replicas.
func (r *Runner) WithShortTimeout(c Call, waited time.Duration) Call {
	if !r.WaitsForReplicas() && waited < 5*inlineTimeout {
		c.timeout = max(inlineTimeout, waited, 2*time.Duration(r.lastRoundTrip.Load()))
	}
	return c
}

// onceWithShortTimeout is Once for a call of WithShortTimeout. A late attempt goes on in the background, so that it keeps
// its connection.
func (r *Runner) onceWithShortTimeout(ctx context.Context, c Call) Reply {
	sentAt := time.Now()
	bound, cancel := context.WithTimeout(ctx, c.timeout) // it interrupts dialing, but not reading
	defer cancel()
	if reply, finished := task.RunDetachable(r.cfg.Tasks, bound.Done(), func() Reply { return r.once(bound, &c) }, nil); finished {
		return reply
	}
	return r.reply(ctx, &c, sentAt, outcome{err: &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}})
}

// connectTimeout is how long one attempt waits for a connection. On its own go-redis dials five times for 5 s
// each, which is longer than callers or Close wait. It keeps dialing in the background, and the next command uses
// that connection.
const connectTimeout = 1500 * time.Millisecond

// sendContext returns the context of one attempt. If the client applies deadlines, each read and write may take the read
// timeout. After connectTimeout the context is canceled, which interrupts dialing but not reading. A longer read timeout
// postpones that, unless the client is closed.
func (r *Runner) sendContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return r.cfg.attemptContext(ctx, 0)
}

// attemptContext is sendContext with a read timeout that is no shorter than least.
func (cfg *Config) attemptContext(ctx context.Context, least time.Duration) (context.Context, context.CancelFunc) {
	timeout := max(least, cfg.ReadTimeout, connectTimeout)
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(connectTimeout, func() {
		if timeout > connectTimeout {
			select {
			case <-time.After(timeout - connectTimeout):
			case <-ctx.Done():
			case <-cfg.Tasks.Done():
			}
		}
		cancel()
	})
	return stepContext{ctx, timeout + cfg.Replicas.Timeout}, func() {
		timer.Stop()
		cancel()
	}
}

// stepContext is a context whose deadline is always one timeout away. go-redis asks for the deadline before each read and
// write. A new connection takes up to four replies, and with one deadline for all of them a slow server would see
// handshake after handshake, but never a command. It hides the caller's deadline, at which go-redis would close the
// connection.
type stepContext struct {
	context.Context
	timeout time.Duration
}

func (c stepContext) Deadline() (time.Time, bool) { return time.Now().Add(c.timeout), true }

// errNoConnection means that connecting timed out.
var errNoConnection = fmt.Errorf("no connection in time: %w", os.ErrDeadlineExceeded)

// mapConnectTimeout returns errNoConnection if err is a timeout while connecting, and err otherwise. go-redis returns
// the bare context error only while connecting, never for a read.
func mapConnectTimeout(err error) error {
	if err == context.Canceled || err == context.DeadlineExceeded { //nolint:errorlint,err113 // see above
		return errNoConnection
	}
	return err
}
