package transport

import (
	"errors"
	"io"
	"time"

	"github.com/redis/go-redis/v9"
)

// outcome is the result of one command. If both val and err are set, the script ran, but a check after it failed.
type outcome struct {
	val       any
	err       error
	objection error // see admit
	// sent is the batch that carried it, which has ended, or nil. Copies of its fields would enlarge many frames; see doc.go.
	sent *batch
	// hasUnseenRun means that the command may have run in an attempt whose result isn't val.
	hasUnseenRun bool
}

// replication returns that of its batch, or nil.
func (o *outcome) replication() *replication {
	if o.sent == nil {
		return nil
	}
	return o.sent.replication
}

// leftAt returns when its batch left, or zero.
func (o *outcome) leftAt() time.Time {
	if o.sent == nil {
		return time.Time{}
	}
	return o.sent.sentAt
}

// after returns the outcome of a command that was sent again after NOSCRIPT or a redirection. If it has a result, the
// earlier attempts most likely didn't run, so a missing lock is a real loss.
func (o outcome) after(earlier outcome) outcome {
	o.hasUnseenRun = o.hasUnseenRun || o.err != nil && earlier.hasUnseenRun
	return o
}

// outcomeOf returns the outcome of a command of b, which has ended.
func (b *batch) outcomeOf(cmd *command) outcome {
	got := result(cmd, cmd.Err())
	if got.sent = b; got.err == nil && b.replication != nil {
		got.err = b.replication.err
	}
	return got
}

// errEmptyReply means that a go-redis hook or a proxy suppressed an error. No script of this module returns nil.
var errEmptyReply = errors.New("go-redis returned neither a reply nor an error: a hook or a proxy suppresses errors")

// result returns the value or error of a command for which go-redis returned err.
func result(cmd *command, err error) outcome {
	switch {
	case IsNil(err), err == nil && cmd.Val() == nil:
		return outcome{err: errEmptyReply}
	case err != nil && cmd.refused() != nil:
		return outcome{err: cmd.refused()}
	case errors.Is(err, redis.ErrClosed) && cmd.possibleRuns() > 0: // the error of another attempt; see closed.go
		return outcome{err: io.ErrUnexpectedEOF, hasUnseenRun: true}
	case err != nil:
		return outcome{err: Named(cmd.Name(), mapConnectTimeout(err)), hasUnseenRun: cmd.possibleRuns() > 0}
	}
	return outcome{val: cmd.Val(), hasUnseenRun: cmd.possibleRuns() > 1}
}
