package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// IsNil reports whether err is Redis' nil reply, which a hook may have wrapped. errors.Is(err, redis.Nil) alone
// is also true of the connection error for a master that no sentinel knows.
func IsNil(err error) bool { return errors.Is(err, redis.Nil) && asUnknownMaster(err) == nil }

// allSentinelsFailed is how go-redis words that connection error. It has no type or variable for it.
const allSentinelsFailed = "all sentinels specified in configuration are unreachable"

// IsReply reports whether err is an error reply to a command, as opposed to a failure to get a reply.
func IsReply(err error) bool {
	_, isReply := errors.AsType[redis.Error](err)
	return isReply && asUnknownMaster(err) == nil
}

// SentinelRemedy says what to do if err is a sentinel's refusal of the credentials, and returns "" otherwise.
// Sentinels have their own credentials, but word the refusal as Redis does.
func SentinelRemedy(err error) string {
	const settings = "sentinel_password and sentinel_username in the URL, or SentinelPassword and SentinelUsername in FailoverOptions"
	switch {
	case !strings.Contains(err.Error(), allSentinelsFailed):
	case hasReplyPrefix(err, "NOAUTH", "ERR Protocol error: unauthenticated "):
		return "the sentinels require a password: set " + settings
	case hasReplyPrefix(err, "WRONGPASS", "ERR invalid password"):
		return "wrong user name or password for the sentinels: check " + settings
	case hasReplyPrefix(err, "ERR AUTH <password> called without", "ERR Client sent AUTH"):
		return "the sentinels have no password: remove " + settings
	}
	return ""
}

// namedBySentinelError is the failure of a server that a sentinel has named as the primary. The client stays with that
// sentinel, because another may name an old primary that still accepts writes.
type namedBySentinelError struct{ error }

func (e namedBySentinelError) Error() string {
	cause := "a sentinel names this server as the primary"
	if errors.Is(e.error, errNoConnection) {
		cause = "the sentinels don't reply, or the server that one of them names as the primary doesn't"
	}
	return fmt.Sprintf("%v (%s; unless a failover is in progress, check that all sentinels agree: holdfast doctor)", e.error, cause)
}

func (e namedBySentinelError) Unwrap() error { return e.error }

// blameSentinel adds that hint to the error of a failover client, if its server is a replica or can't be reached.
func blameSentinel(err error) error {
	isUnreachable := errors.Is(err, errNoConnection) || isDial(err) && !isTLSFailure(err) && !strings.Contains(err.Error(), allSentinelsFailed)
	if (isUnreachable || hasReplyPrefix(err, "READONLY", "MASTERDOWN")) && asUnknownMaster(err) == nil && !isBlamedOnSentinel(err) {
		return namedBySentinelError{err}
	}
	return err
}

func isBlamedOnSentinel(err error) bool {
	_, ok := errors.AsType[namedBySentinelError](err)
	return ok
}

// unknownMasterError replaces the connection error of go-redis that wraps redis.Nil. Nothing was sent.
type unknownMasterError struct {
	master string // empty if the go-redis client is the user's, which doesn't reveal it
	others error  // why the other sentinels didn't reply; nil if all of them did
}

func (e *unknownMasterError) Error() string {
	master := "of FailoverOptions.MasterName"
	if e.master != "" {
		master = errs.Quote(e.master)
	}
	if e.others != nil {
		return fmt.Sprintf("no reachable sentinel knows the master %s; the others failed: %v", master, e.others)
	}
	return fmt.Sprintf("no sentinel knows the master %s: use a name that SENTINEL MASTERS lists", master)
}

// asUnknownMaster returns err as an unknownMasterError, or nil if it is another kind of error.
func asUnknownMaster(err error) *unknownMasterError {
	if unknown, ok := errors.AsType[*unknownMasterError](err); ok {
		return unknown
	}
	if !errors.Is(err, redis.Nil) || !strings.Contains(err.Error(), allSentinelsFailed) {
		return nil
	}
	var perSentinel interface{ Unwrap() []error }
	if !errors.As(err, &perSentinel) {
		return &unknownMasterError{}
	}
	others := slices.DeleteFunc(slices.Clone(perSentinel.Unwrap()), IsNil)
	return &unknownMasterError{others: errors.Join(others...)}
}

// MasterNameHook is a hook for a failover client. It adds the master's name to the error for a master
// that no sentinel knows.
type MasterNameHook string

// DialHook implements redis.Hook.
func (master MasterNameHook) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := next(ctx, network, addr)
		if unknown := asUnknownMaster(err); unknown != nil {
			return nil, &unknownMasterError{master: string(master), others: unknown.others}
		}
		return conn, err
	}
}

// ProcessHook implements redis.Hook.
func (MasterNameHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

// ProcessPipelineHook implements redis.Hook.
func (MasterNameHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
