package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// errorClass is what an error says about the attempt that failed. A command can have had other attempts; see command.
type errorClass int

const (
	// maybeRan means that there was no reply. The command may have run, or may still run.
	maybeRan errorClass = iota
	// retryable means that the command didn't run, and that a retry may succeed.
	retryable
	// rejected means that the server rejected the command, and will do so again.
	rejected
)

// rejectedPrefixes are the permanent error replies that occur before a command runs, or before a script's first
// write. A reply in neither list may come from a proxy, which doesn't know whether the command ran.
var rejectedPrefixes = []string{
	"NOSCRIPT", "NOAUTH", "WRONGPASS", "NOPERM", "DENIED", "WRONGTYPE", "OOM", "CROSSSLOT", "NOPROTO",
	"ERR unknown command", "ERR unknown subcommand", "ERR wrong number of arguments", "ERR Protocol error",
	"ERR Error compiling script", "ERR This instance has cluster support disabled", "ERR DB index is out of range",
	"ERR SELECT is not allowed in cluster mode", "ERR invalid password", "ERR AUTH <password> called without",
	"ERR Client sent AUTH",
	"ERR bad lua script", // from a proxy that checks a script before it forwards it
}

// temporaryPrefixes are the error replies during a failover, a restart, resharding or another client's slow
// script. The command didn't run.
var temporaryPrefixes = []string{
	"LOADING", "BUSY", "READONLY", "CLUSTERDOWN", "TRYAGAIN", "MASTERDOWN",
	"MOVED", "ASK", "NOREPLICAS", "MISCONF", "ERR max number of clients",
	"UNBLOCKED", // ends a WAIT when the server is demoted
}

// codelessErrors are what a script raises for a passing state of the server. They have the code ERR or none, so each
// is listed with the code that a command outside a script gets in that state.
var codelessErrors = []struct{ phrase, code string }{
	{"while the cluster is down", "CLUSTERDOWN"},
	{"a slot not served", "CLUSTERDOWN"},
	{"on a stale replica", "MASTERDOWN"},
	{"during rehashing of", "TRYAGAIN"},
	{"a non local key", "TRYAGAIN"},             // all keys of a script are in one slot, so that slot is migrating
	{"killed by user with SCRIPT KILL", "BUSY"}, // possible only before the first write
}

func classify(err error) errorClass {
	if unknown := asUnknownMaster(err); unknown != nil {
		if unknown.others != nil { // an unreachable sentinel may know the master
			return retryable
		}
		return rejected
	}
	switch {
	case isMisconfigured(err):
		return rejected
	case hasReplyPrefix(err, "TRYAGAIN") && raisedInScript(err): // it depends on the key, so it may follow a write
		return maybeRan
	case hasReplyPrefix(err, temporaryPrefixes...):
		return retryable
	case hasReplyPrefix(err, rejectedPrefixes...), raisedInScript(err), errors.Is(err, redis.ErrClosed), isTLSFailure(err):
		return rejected
	case isDial(err), isAny(err, redis.ErrPoolTimeout, redis.ErrPoolExhausted, redis.ErrClusterTopologyUnhealthy, errNoConnection, ErrClosedByServer):
		return retryable
	}
	return maybeRan
}

// isNoScript reports whether the server doesn't have the script.
func isNoScript(err error) bool { return err != nil && hasReplyPrefix(err, "NOSCRIPT") }

// isDial reports whether connecting failed.
func isDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// ErrWrongScheme matches the error of a dialer that has found that only one side uses TLS. No command was sent.
var ErrWrongScheme = errors.New("wrong URL scheme")

// ErrClosedByServer matches the error of a connection that has found itself closed before a command was written to it.
var ErrClosedByServer = errors.New("the server closed the connection before the command was sent")

// ErrClosedIdle is ErrClosedByServer for a connection that has worked before. It says nothing about a new connection.
var ErrClosedIdle = fmt.Errorf("%w: %w", ErrClosedByServer, io.EOF)

// isTLSFailure reports whether the TLS handshake failed in a way that a retry won't fix.
func isTLSFailure(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	header, notTLS := errors.AsType[tls.RecordHeaderError](err)
	// Without a Conn, the bad record came after the handshake, when a command may have run.
	inHandshake := notTLS && header.Conn != nil
	// The type of the server's alerts is not exported.
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ")
	fatalAlert := hasAnyOf(alert, "certificate", "access denied", "handshake failure", "protocol version")
	return untrusted || inHandshake || fatalAlert || errors.Is(err, ErrWrongScheme)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func hasAnyOf(s string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(s, p) })
}

// replyText returns the text of an error reply from the server or a proxy, or "" for any other error. It strips
// the prefix that Redis 6 adds to errors raised inside a script, and the ERR that a proxy puts before an error code.
// It adds the code that one of codelessErrors lacks.
func replyText(err error) string {
	if !IsReply(err) {
		return ""
	}
	reply, _ := errors.AsType[redis.Error](err)
	text := reply.Error()
	if i := strings.Index(text, "WRONGTYPE"); i > 0 && strings.HasPrefix(text, "ERR Error compiling script") {
		return text[i:] // the embedded test server wraps it in a stack trace
	}
	if inner := inRedis6.FindStringSubmatch(text); inner != nil {
		text = inner[1]
	}
	if inner := reworded.FindStringSubmatch(text); inner != nil {
		return inner[1]
	}
	message := RedactText(text) // echoed arguments may contain any phrase
	for _, known := range codelessErrors {
		if strings.Contains(message, known.phrase) {
			return known.code + " " + text
		}
	}
	return text
}

// hasReplyPrefix reports whether err is an error reply that starts with one of the prefixes.
func hasReplyPrefix(err error, prefixes ...string) bool {
	text := strings.ToUpper(replyText(err)) // servers differ in case
	hasPrefix := func(p string) bool { return strings.HasPrefix(text, strings.ToUpper(p)) }
	return text != "" && slices.ContainsFunc(prefixes, hasPrefix)
}

var (
	inRedis6 = regexp.MustCompile(`(?s)^ERR Error running script.*@user_script:.*?: -?(.*)`)
	// reworded matches an error code that follows ERR.
	reworded = regexp.MustCompile(`(?s)^ERR:? -?((?:READONLY|LOADING|BUSY|CLUSTERDOWN|TRYAGAIN|MASTERDOWN|NOREPLICAS|MISCONF|` +
		`NOSCRIPT|NOAUTH|WRONGPASS|NOPERM|WRONGTYPE|OOM|CROSSSLOT)\b.*)`)
	// raisedAt matches the script line that raised an error: the last line number in the text.
	raisedAt = regexp.MustCompile(`(?s).*user_script: ?(\d+)`)
	// called matches a Redis command in a line of a script.
	called = regexp.MustCompile(`redis\.p?call\(['"]([A-Za-z]+)['"]`)
)

// raisedInScript reports whether a line of a script failed. It would fail again.
func raisedInScript(err error) bool { return replyText(err) != "" && raisedAt.MatchString(err.Error()) }

// partiallyRan reports whether a script failed at a point where it may already have written, for example on a
// missing ACL permission or an unexpected value. The errors excluded here occur no later than the first write.
func partiallyRan(err error) bool {
	return raisedInScript(err) && !hasReplyPrefix(err, "WRONGTYPE", "OOM") && !hasReplyPrefix(err, temporaryPrefixes...)
}

// WrapError wraps a go-redis error in the sentinel error that callers branch on.
func WrapError(err error) error { return Redact(wrapError(hideContextDeadline(err))) }

func wrapError(err error) error {
	if unknown := asUnknownMaster(err); unknown != nil {
		if unknown.others != nil {
			return fmt.Errorf("%w: %w", errs.ErrUnavailable, unknown)
		}
		return fmt.Errorf("%w: %w", errs.ErrDenied, unknown)
	}
	switch {
	case errors.Is(err, redis.ErrClosed):
		return fmt.Errorf("%w: %w", script.ErrTransportClosed, err)
	case isMisconfigured(err):
		return wrapMisconfigured(err)
	case hasReplyPrefix(err, "READONLY") && !isBlamedOnSentinel(err):
		return fmt.Errorf("%w: %w (unless a failover is in progress, use the address of the primary)", errs.ErrUnavailable, err)
	case replyText(err) == "" && !isTLSFailure(err), hasReplyPrefix(err, temporaryPrefixes...):
		return fmt.Errorf("%w: %w", errs.ErrUnavailable, err)
	case isUpstreamOutage(err):
		return fmt.Errorf("%w: %w: %w", errs.ErrUnavailable, script.ErrUpstream, err)
	case hasReplyPrefix(err, "WRONGTYPE"):
		return fmt.Errorf("%w: %w", script.ErrWrongType, err)
	}
	if remedy := SentinelRemedy(err); remedy != "" {
		return fmt.Errorf("%w: %s: %w", errs.ErrDenied, remedy, err)
	}
	for _, remedy := range remedies {
		if hasReplyPrefix(err, remedy.prefixes...) {
			return fmt.Errorf("%w: %s: %w", errs.ErrDenied, remedy.text, err)
		}
	}
	return fmt.Errorf("%w: %w", errs.ErrDenied, err)
}

// mayBeKeySpecific returns script.Reply.MayBeKeySpecific for an error.
func mayBeKeySpecific(err error) bool {
	if hasReplyPrefix(err, temporaryPrefixes...) {
		return hasReplyPrefix(err, "TRYAGAIN")
	}
	return replyText(err) != "" // a denial, or one of upstreamPrefixes
}
