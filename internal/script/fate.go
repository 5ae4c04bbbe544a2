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

// fate is what an error says about the command that failed.
type fate int

const (
	// maybeRan: no answer came. The command may have run, or may run yet.
	maybeRan fate = iota
	// notYet: it surely didn't run, and may if it is sent again.
	notYet
	// refused: the server said no, and will say so again.
	refused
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

func fateOf(err error) fate {
	if unknown := asUnknownMaster(err); unknown != nil {
		if unknown.others != nil { // one of those may know it
			return notYet
		}
		return refused
	}
	switch {
	case says(err, temporary...):
		return notYet
	case says(err, refusals...), raisedInScript(err), errors.Is(err, redis.ErrClosed), distrusted(err):
		return refused
	case isDial(err), isAny(err, redis.ErrPoolTimeout, redis.ErrPoolExhausted, errNoConnection):
		return notYet
	}
	return maybeRan
}

// needsText reports whether the server doesn't know the script yet.
func needsText(err error) bool { return err != nil && says(err, "NOSCRIPT") }

// isDial reports whether no connection could be made.
func isDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// distrusted reports whether the two sides of a connection came to no agreement on
// TLS: asking again would not change that.
func distrusted(err error) bool {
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

// said is the text of an error reply, of the server or a proxy, without what Redis 6 puts before an error
// that was raised inside a script. It is empty for any other error.
func said(err error) string {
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

// says reports whether err is an error reply that begins in one of these ways.
func says(err error, prefixes ...string) bool {
	text := strings.ToUpper(said(err)) // servers differ in capitals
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
func raisedInScript(err error) bool { return said(err) != "" && raisedAt.MatchString(err.Error()) }

// halfRan reports whether a script was stopped where it may have written: by a right
// that its user lacks, or a value that it didn't expect. What it did before stands. The other errors
// come at its first write at the latest.
func halfRan(err error) bool {
	return raisedInScript(err) && !says(err, "WRONGTYPE", "OOM") && !says(err, temporary...)
}

// Explain turns go-redis' error into one that a caller can branch on, with the
// cause in it.
func Explain(err error) error {
	if unknown := asUnknownMaster(err); unknown != nil {
		if unknown.others != nil {
			return fmt.Errorf("%w: %w", errs.ErrUnavailable, unknown)
		}
		return fmt.Errorf("%w: %w", errs.ErrDenied, unknown)
	}
	switch {
	case errors.Is(err, redis.ErrClosed):
		return fmt.Errorf("%w: the go-redis client under it was closed: %w", errs.ErrClosed, err)
	case said(err) == "" && !distrusted(err), says(err, temporary...):
		return fmt.Errorf("%w: %w", errs.ErrUnavailable, err)
	case says(err, "WRONGTYPE"):
		return fmt.Errorf("%w: %w", errWrongType, err)
	case says(err, "NOAUTH", "ERR Protocol error: unauthenticated "): // the second to a request of many words
		return fmt.Errorf("%w: this server wants a password: redis://user:password@host: %w", errs.ErrDenied, err)
	case says(err, "WRONGPASS"):
		return fmt.Errorf("%w: the server knows no such user, or another password: redis://user:password@host (special characters escaped): %w", errs.ErrDenied, err)
	}
	return fmt.Errorf("%w: %w", errs.ErrDenied, err)
}

// explain is Explain, and says which right a user lacks: servers tell of a command
// that a script may not run without its name, and of a key without its.
func (c *Call) explain(err error) error {
	explained, text := Explain(err), err.Error()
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

// Company reports whether a call on several keys may have failed because of one of
// them: a key that the user has no right to, or one in a slot that moves.
func Company(err error) bool {
	return said(err) != "" && !says(err, temporary...) || says(err, "TRYAGAIN")
}

// Temporary reports whether asking again later may succeed.
func Temporary(err error) bool { return errors.Is(err, errs.ErrUnavailable) }

// What commands without an answer say about the way to the server, as bits.
const (
	none int32 = iota
	// silent: no answer came in time.
	silent
	// moved: a connection broke or couldn't be made, or the server isn't a master.
	moved
)

// troubleOf tells the kinds of failures apart.
func troubleOf(err error) int32 {
	timeout, ok := errors.AsType[net.Error](err)
	switch {
	case says(err, "READONLY", "MASTERDOWN"), isDial(err) && !errors.Is(err, context.Canceled):
		return moved // before the next: a dial that took too long matches DeadlineExceeded
	case said(err) != "", isAny(err, context.Canceled, context.DeadlineExceeded, redis.ErrClosed, redis.ErrPoolTimeout, redis.ErrPoolExhausted):
		return none // nothing to do with the way there
	case ok && timeout.Timeout():
		return silent
	}
	return moved
}

// failed notes that a command had no answer, or one that means "later".
func (r *Runner) failed(err error) {
	kind := troubleOf(err)
	if kind == silent {
		r.silence.Store(new(time.Now()))
	}
	r.trouble.Or(kind)
}

// recovered notes that one was answered.
func (r *Runner) recovered() {
	r.stalled.Store(false)
	if kinds := r.trouble.Swap(none); kinds != none && r.Recovered != nil {
		r.Recovered(kinds&moved != 0)
	}
}
