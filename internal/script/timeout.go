package script

import (
	"context"
	"fmt"
	"os"
	"time"
)

const (
	// fastReply is the longest that the last command may have taken for the next one to be sent inline.
	fastReply = 5 * time.Millisecond
	// inlineTimeout is the timeout of an inline command.
	inlineTimeout = 50 * time.Millisecond
)

// canBound reports whether a deadline limits the duration of a command. It doesn't on a cluster, where go-redis
// may query the nodes first, or when the command waits for replicas.
func (r *Runner) canBound() bool { return r.bounded && r.cfg.Replicas.N == 0 }

// CanSendInline reports whether the next command is likely to get a prompt reply: the last one did, and none is
// in flight. The caller may then set Call.Inline and send on its own goroutine.
func (r *Runner) CanSendInline() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastWasFast.Load() && !r.poolWasBusy.Load() && r.canBound() && len(r.laneLocked("").inFlight) == 0
}

// hasOwnTimeout reports whether the call has a short timeout. Such a call never waits for a batch.
func (c *Call) hasOwnTimeout() bool { return c.Inline || c.timeout > 0 }

// inlineContext returns a context that expires in 40 to 50 ms. Commands in quick succession share one, because a
// timer per command would add 5% to an uncontended lock on loopback.
func (r *Runner) inlineContext() context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	if end, _ := r.inlineCtx.Deadline(); time.Until(end) < inlineTimeout*4/5 {
		r.inlineCtx, r.cancelInline = context.WithTimeout(context.Background(), inlineTimeout)
	}
	return r.inlineCtx
}

// WithShortTimeout returns c with a short timeout, for a caller that prefers a retry to a long wait. The timeout is
// the longest of waited, 50 ms and twice the last round trip. It returns c unchanged once the caller has waited
// 250 ms, or if deadlines don't limit commands.
func (r *Runner) WithShortTimeout(c Call, waited time.Duration) Call {
	if r.canBound() && waited < 5*inlineTimeout {
		c.timeout = max(inlineTimeout, waited, 2*time.Duration(r.lastRoundTrip.Load()))
	}
	return c
}

// connectTimeout is how long one attempt waits for a connection. On its own go-redis dials five times for 5 s
// each, which is longer than callers or Close wait. It keeps dialing in the background, and the next command uses
// that connection.
const connectTimeout = 1500 * time.Millisecond

// sendContext returns the context of one attempt. Its deadline limits the read, if the client applies deadlines.
// After connectTimeout it is also canceled, which interrupts connecting but not reading. A longer read timeout, which
// a distant server needs for the handshake, postpones that until the client is closed.
func (r *Runner) sendContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, max(r.cfg.ReadTimeout, connectTimeout)+r.cfg.Replicas.Timeout)
	timer := time.AfterFunc(connectTimeout, func() {
		if r.cfg.ReadTimeout > connectTimeout {
			select {
			case <-ctx.Done():
			case <-r.cfg.Tasks.Done():
			}
		}
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// errNoConnection means that connecting timed out, so nothing was sent.
var errNoConnection = fmt.Errorf("no connection in time: %w", os.ErrDeadlineExceeded)

// mapConnectTimeout returns errNoConnection if err is a timeout while connecting, and err otherwise. go-redis returns
// the bare context error only while connecting, never for a read.
func mapConnectTimeout(err error) error {
	if err == context.Canceled || err == context.DeadlineExceeded { //nolint:errorlint,err113 // see above
		return errNoConnection
	}
	return err
}
