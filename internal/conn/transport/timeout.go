package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// Timeouts returns Config.Timeouts.
func (t *Transport) Timeouts() *timeouts.Set { return &t.cfg.Timeouts }

// ReadOptionsOf returns the ReadTimeout and ContextTimeoutEnabled of a go-redis client, or zeros if a wrapper hides them.
func ReadOptionsOf(rdb redis.UniversalClient) (socket time.Duration, appliesContext bool) {
	switch c := Unwrap(rdb).(type) {
	case *redis.Client:
		return c.Options().ReadTimeout, c.Options().ContextTimeoutEnabled
	case *redis.ClusterClient:
		return c.Options().ReadTimeout, c.Options().ContextTimeoutEnabled
	}
	return 0, false
}

// sendContext is attemptContext for any command but a renewal.
func (t *Transport) sendContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return t.cfg.attemptContext(ctx, 0)
}

// attemptContext returns a context with the limits of timeouts.Set.Attempt. It is canceled after the time for connecting,
// which interrupts dialing but not reading. A closed client waits only for timeouts.Connect.
func (cfg *Config) attemptContext(ctx context.Context, renewal time.Duration) (context.Context, context.CancelFunc) {
	connect, step := cfg.Timeouts.Attempt(renewal)
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(timeouts.Connect, func() {
		if connect > timeouts.Connect {
			select {
			case <-time.After(connect - timeouts.Connect):
			case <-ctx.Done():
			case <-cfg.Tasks.Done():
			}
		}
		cancel()
	})
	return stepContext{ctx, step}, func() {
		timer.Stop()
		cancel()
	}
}

// WithStepTimeout returns a context that limits each read and write of a go-redis client with ContextTimeoutEnabled.
func WithStepTimeout(ctx context.Context, timeout time.Duration) context.Context {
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
	return (ok && op.Timeout()) || errors.Is(err, os.ErrDeadlineExceeded) || script.IsKernelTimeout(err)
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
