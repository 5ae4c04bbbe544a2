package script

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// errorClass is what an error says about the command that failed.
type errorClass int

const (
	// maybeRan: no answer came. The command may have run, or may run yet.
	maybeRan errorClass = iota
	// retryable: it surely didn't run, and may if it is sent again.
	retryable
	// rejected: the server said no, and will say so again.
	rejected
)

// refusals are the error replies that come before a command, or a script's first
// write, has run, and that will come again. What is in neither list may come from a
// proxy in between, which doesn't know whether the command has run.
var refusals = []string{
	"NOSCRIPT", "NOAUTH", "WRONGPASS", "NOPERM", "DENIED", "WRONGTYPE", "OOM", "CROSSSLOT", "NOPROTO",
	"ERR unknown command", "ERR unknown subcommand", "ERR wrong number of arguments", "ERR Protocol error",
	"ERR Error compiling script", "ERR This instance has cluster support disabled", "ERR DB index is out of range", "ERR SELECT is not allowed in cluster mode",
}

// temporary are the error replies that end by themselves: failover, restart,
// resharding, a long script of somebody else. None of them has run anything.
var temporary = []string{
	"LOADING", "BUSY", "READONLY", "CLUSTERDOWN", "TRYAGAIN", "MASTERDOWN",
	"MOVED", "ASK", "NOREPLICAS", "MISCONF", "ERR max number of clients",
}

func classify(err error) errorClass {
	if unknown := asUnknownMaster(err); unknown != nil {
		if unknown.others != nil { // one of those may know it
			return retryable
		}
		return rejected
	}
	switch {
	case hasReplyPrefix(err, temporary...):
		return retryable
	case hasReplyPrefix(err, refusals...), raisedInScript(err), errors.Is(err, redis.ErrClosed), isTLSFailure(err):
		return rejected
	case isDial(err), isAny(err, redis.ErrPoolTimeout, redis.ErrPoolExhausted, errNoConnection):
		return retryable
	}
	return maybeRan
}

// isNoScript reports whether the server doesn't know the script yet.
func isNoScript(err error) bool { return err != nil && hasReplyPrefix(err, "NOSCRIPT") }

// isDial reports whether no connection could be made.
func isDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// isTLSFailure reports whether the two sides of a connection came to no agreement on
// TLS: asking again would not change that.
func isTLSFailure(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	head, noTLS := errors.AsType[tls.RecordHeaderError](err)       // without a Conn the record came later, when a command may have run
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ") // of the server's: their type is not exported
	return untrusted || noTLS && head.Conn != nil || hasAnyOf(alert, "certificate", "access denied", "handshake failure", "protocol version")
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func hasAnyOf(s string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(s, p) })
}

// replyText is the text of an error reply, of the server or a proxy, without what Redis 6 puts before an error
// that was raised inside a script. It is empty for any other error.
func replyText(err error) string {
	if !IsReply(err) {
		return ""
	}
	reply, _ := errors.AsType[redis.Error](err)
	text := reply.Error()
	if i := strings.Index(text, "WRONGTYPE"); i > 0 && strings.HasPrefix(text, "ERR Error compiling script") {
		return text[i:] // the embedded server of tests puts a stack trace around it
	}
	if inner := inRedis6.FindStringSubmatch(text); inner != nil {
		return inner[1]
	}
	return text
}

// hasReplyPrefix reports whether err is an error reply that begins in one of these ways.
func hasReplyPrefix(err error, prefixes ...string) bool {
	text := strings.ToUpper(replyText(err)) // servers differ in capitals
	return text != "" && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(text, strings.ToUpper(p)) })
}

var (
	inRedis6 = regexp.MustCompile(`(?s)^ERR Error running script.*@user_script:.*?: -?(.*)`)
	// raisedAt is the line of a script on which an error was raised: the last one that is named.
	raisedAt = regexp.MustCompile(`(?s).*@user_script: ?(\d+)`)
	// called is a command in a line of a script.
	called = regexp.MustCompile(`redis\.p?call\(['"]([A-Za-z]+)['"]`)
)

// raisedInScript reports whether a line of a script failed. It would fail again.
func raisedInScript(err error) bool { return replyText(err) != "" && raisedAt.MatchString(err.Error()) }

// partiallyRan reports whether a script was stopped where it may have written: by a right
// that its user lacks, or a value that it didn't expect. What it did before stands. The other errors
// come at its first write at the latest.
func partiallyRan(err error) bool {
	return raisedInScript(err) && !hasReplyPrefix(err, "WRONGTYPE", "OOM") && !hasReplyPrefix(err, temporary...)
}

// WrapError turns go-redis' error into one that a caller can branch on, with the
// cause in it.
func WrapError(err error) error {
	if unknown := asUnknownMaster(err); unknown != nil {
		if unknown.others != nil {
			return fmt.Errorf("%w: %w", errs.ErrUnavailable, unknown)
		}
		return fmt.Errorf("%w: %w", errs.ErrDenied, unknown)
	}
	switch {
	case errors.Is(err, redis.ErrClosed):
		return fmt.Errorf("%w: the underlying go-redis client was closed: %w", errs.ErrClosed, err)
	case replyText(err) == "" && !isTLSFailure(err), hasReplyPrefix(err, temporary...):
		return fmt.Errorf("%w: %w", errs.ErrUnavailable, err)
	case hasReplyPrefix(err, "WRONGTYPE"):
		return fmt.Errorf("%w: %w", errWrongType, err)
	case hasReplyPrefix(err, "NOAUTH", "ERR Protocol error: unauthenticated "): // the second to a request of many words
		return fmt.Errorf("%w: the server requires a password: redis://user:password@host: %w", errs.ErrDenied, err)
	case hasReplyPrefix(err, "WRONGPASS"):
		return fmt.Errorf("%w: wrong user name or password: redis://user:password@host (special characters escaped): %w", errs.ErrDenied, err)
	}
	return fmt.Errorf("%w: %w", errs.ErrDenied, err)
}

// explain is Explain, and says which right a user lacks: servers tell of a command
// that a script may not run without its name, and of a key without its.
func (c *Call) explain(err error) error {
	explained, text := WrapError(err), err.Error()
	// From outside a script, and from inside one, as Redis 6.2 and 7.0 and later servers word it.
	if !errors.Is(explained, errs.ErrDenied) || !hasAnyOf(text, "NOPERM", "The user executing the script can't", "ACL failure in script") {
		return explained
	}
	what := []string{c.script.name}
	if at := raisedAt.FindStringSubmatch(text); at != nil {
		n, _ := strconv.Atoi(at[1]) // digits: a line that isn't there says nothing
		if lines := strings.Split(c.script.Source(), "\n"); n >= 1 && n <= len(lines) {
			for _, command := range called.FindAllStringSubmatch(lines[n-1], -1) {
				what = append(what, fmt.Sprintf("line %d: %s", n, strings.ToUpper(command[1])))
			}
		}
	}
	if strings.Contains(text, "key") {
		what = append(what, "the keys are "+errs.QuoteAll(c.keys))
	}
	if len(what) == 1 {
		return explained
	}
	return fmt.Errorf("%w (%s)", explained, strings.Join(what, ", "))
}

var errWrongType = errors.New("the key holds another type")

// IsWrongType reports whether a command failed because its key holds a value
// of another Redis type.
func IsWrongType(err error) bool { return errors.Is(err, errWrongType) }

// MayBeKeySpecific reports whether a call on several keys may have failed because of one of
// them: a key that the user has no right to, or one in a slot that moves.
func MayBeKeySpecific(err error) bool {
	return replyText(err) != "" && !hasReplyPrefix(err, temporary...) || hasReplyPrefix(err, "TRYAGAIN")
}

// Temporary reports whether asking again later may succeed.
func Temporary(err error) bool { return errors.Is(err, errs.ErrUnavailable) }

// What commands without an answer say about the way to the server, as bits.
const (
	failNone int32 = iota
	// failTimeout: no answer came in time.
	failTimeout
	// failDisconnect: a connection broke or couldn't be made, or the server isn't a master.
	failDisconnect
)

// failureOf tells the kinds of failures apart.
func failureOf(err error) int32 {
	timeout, ok := errors.AsType[net.Error](err)
	switch {
	case hasReplyPrefix(err, "READONLY", "MASTERDOWN"), isDial(err) && !errors.Is(err, context.Canceled):
		return failDisconnect // before the next: a dial that took too long matches DeadlineExceeded
	case replyText(err) != "", isAny(err, context.Canceled, context.DeadlineExceeded, redis.ErrClosed, redis.ErrPoolTimeout, redis.ErrPoolExhausted):
		return failNone // nothing to do with the way there
	case ok && timeout.Timeout():
		return failTimeout
	}
	return failDisconnect
}

// failed notes that a command had no answer, or one that means "later".
func (r *Runner) failed(err error) {
	kind := failureOf(err)
	if kind == failTimeout {
		r.lastTimeout.Store(new(time.Now()))
	}
	r.failures.Or(kind)
}

// recovered notes that one was answered.
func (r *Runner) recovered() {
	r.stalled.Store(false)
	if kinds := r.failures.Swap(failNone); kinds != failNone && r.Recovered != nil {
		r.Recovered(kinds&failDisconnect != 0)
	}
}
