package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// connectTimeout is how long one attempt waits for a connection. On its own go-redis dials five times for 5 s
// each, which is longer than callers or Close wait. It keeps dialing in the background, and the next command uses
// that connection.
const connectTimeout = 1500 * time.Millisecond

// sendContext returns the context of one attempt. If the client applies deadlines, each read and write may take the read
// timeout. After connectTimeout the context is canceled, which interrupts dialing but not reading. A longer read timeout
// postpones that, unless the client is closed.
func (t *Transport) sendContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return t.cfg.attemptContext(ctx, 0)
}

// StallTimeout returns Config.StallTimeout.
func (t *Transport) StallTimeout() time.Duration { return t.cfg.StallTimeout }

// ReadTimeout returns how long a reply may take before its server counts as unavailable.
func (t *Transport) ReadTimeout() time.Duration {
	limit := max(t.cfg.ReadTimeout, connectTimeout)
	switch own, appliesContext := readOptionsOf(t.bare); {
	case own <= 0:
		return limit
	case appliesContext:
		return min(own, limit)
	default:
		return own
	}
}

// ReadTimeoutOf returns the ReadTimeout of a go-redis client, or 0 if a wrapper hides it.
func ReadTimeoutOf(rdb redis.UniversalClient) time.Duration {
	timeout, _ := readOptionsOf(rdb)
	return timeout
}

func readOptionsOf(rdb redis.UniversalClient) (timeout time.Duration, appliesContext bool) {
	switch c := Unwrap(rdb).(type) {
	case *redis.Client:
		return c.Options().ReadTimeout, c.Options().ContextTimeoutEnabled
	case *redis.ClusterClient:
		return c.Options().ReadTimeout, c.Options().ContextTimeoutEnabled
	}
	return 0, false
}

// attemptContext is sendContext with a read timeout that is no shorter than least. Only Transport.Batch sets least,
// which then replaces the stall timeout.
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
	step := timeout + cfg.Replicas.Timeout
	if least == 0 {
		step = max(step, cfg.StallTimeout)
	}
	return stepContext{ctx, step}, func() {
		timer.Stop()
		cancel()
	}
}

// WithReadTimeout returns a context that limits each read and write of a go-redis client with ContextTimeoutEnabled.
func WithReadTimeout(ctx context.Context, timeout time.Duration) context.Context {
	return stepContext{ctx, timeout}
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
// the bare context error only while connecting. The timeout of a read may match it too, but then the command may have run.
func mapConnectTimeout(err error) error {
	if err == context.Canceled || err == context.DeadlineExceeded { //nolint:errorlint // see above
		return errNoConnection
	}
	return err
}

// isSocketTimeout reports whether a dial, a read or a write has timed out, as opposed to a context.
func isSocketTimeout(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return (ok && op.Timeout()) || isAny(err, os.ErrDeadlineExceeded, syscall.ETIMEDOUT)
}

// hideContextDeadline keeps the timeout of a socket from matching context.DeadlineExceeded, which callers take for their
// own deadline. Package net and go-redis make it match if the deadline came from a context.
func hideContextDeadline(err error) error {
	if errors.Is(err, context.DeadlineExceeded) && isSocketTimeout(err) {
		return socketTimeoutError{err}
	}
	return err
}

// socketTimeoutError matches what its cause matches, but os.ErrDeadlineExceeded in place of context.DeadlineExceeded.
type socketTimeoutError struct{ cause error }

func (e socketTimeoutError) Error() string {
	return strings.ReplaceAll(e.cause.Error(), context.DeadlineExceeded.Error()+": ", "")
}

func (e socketTimeoutError) Is(target error) bool {
	return target == os.ErrDeadlineExceeded || target != context.DeadlineExceeded && errors.Is(e.cause, target)
}

func (e socketTimeoutError) As(target any) bool { return errors.As(e.cause, target) }
