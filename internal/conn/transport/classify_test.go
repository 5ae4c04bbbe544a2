package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// reply is an error reply of the server.
type reply string

func (r reply) Error() string { return string(r) }
func (reply) RedisError()     {}

// The class of an error decides whether the command is retried, and which sentinel the caller sees.
func TestErrorsAreClassifiedAndWrapped(t *testing.T) {
	const six = "ERR Error running script (call to f_3cd6): @user_script:56: "
	for _, c := range []struct {
		err   error
		fate  errorClass
		match error
	}{
		{reply("NOSCRIPT No matching script. Please use EVAL."), rejected, errs.ErrDenied},
		{reply("LOADING Redis is loading the dataset in memory"), retryable, errs.ErrUnavailable},
		{reply("BUSY Redis is busy running a script."), retryable, errs.ErrUnavailable},
		{reply("READONLY You can't write against a read only replica. script: 3cd6, on @user_script:1."), retryable, errs.ErrUnavailable},
		{reply(six + "-READONLY You can't write against a read only replica."), retryable, errs.ErrUnavailable},
		{reply("ERR READONLY You can't write against a read only instance"), retryable, errs.ErrUnavailable},
		{reply(six + "ERR READONLY You can't write against a read only instance"), retryable, errs.ErrUnavailable},
		{reply("ERR LOADING the dataset"), retryable, errs.ErrUnavailable},
		{reply("ERR NOSCRIPT No matching script"), rejected, errs.ErrDenied},
		{reply("ERR invalid password"), rejected, errs.ErrDenied},
		{reply("ERR busy backend"), maybeRan, errs.ErrDenied}, // a word, not a code
		{reply("TRYAGAIN Multiple keys request during rehashing of slot"), retryable, errs.ErrUnavailable},
		{reply("MISCONF Redis is configured to save RDB snapshots"), retryable, errs.ErrUnavailable},
		{reply("ERR Script attempted to execute a write command while the cluster is down and readonly script: 3cd6, on @user_script:5."), retryable, errs.ErrUnavailable},
		{reply(six + "@user_script: 56: Lua script attempted to execute a command while the cluster is down"), retryable, errs.ErrUnavailable},
		{reply("ERR Script attempted to access a slot not served script: 3cd6, on @user_script:5."), retryable, errs.ErrUnavailable},
		{reply("ERR Can not execute the command on a stale replica script: 3cd6, on @user_script:5."), retryable, errs.ErrUnavailable},
		{reply("ERR Script killed by user with SCRIPT KILL... script: 3cd6, on @user_script:5."), retryable, errs.ErrUnavailable},
		{reply("ERR Script attempted to access a non local key in a cluster node script: 3cd6, on @user_script:5."), maybeRan, errs.ErrUnavailable},
		{reply("UNBLOCKED force unblock from blocking operation, instance state changed"), retryable, errs.ErrUnavailable},
		{reply("ERR unknown command 'evalsha', with args beginning with: 'a non local key'"), rejected, errs.ErrDenied},
		{reply("WRONGPASS invalid username-password pair"), rejected, errs.ErrDenied},
		{reply("NOPERM this user has no permissions"), rejected, errs.ErrDenied},
		{reply("OOM command not allowed when used memory > 'maxmemory'."), rejected, errs.ErrDenied},
		{reply("WRONGTYPE Operation against a key"), rejected, script.ErrWrongType},
		{reply(six + "WRONGTYPE Operation against a key"), rejected, script.ErrWrongType},
		{reply("ERR unknown command 'evalsha', with args beginning with: "), rejected, errs.ErrDenied},
		{reply("ERR Unknown subcommand or wrong number of arguments for 'SHARDNUMSUB'"), rejected, errs.ErrDenied},
		{reply("ERR value is not an integer or out of range script: 3cd6, on @user_script:56."), rejected, errs.ErrDenied},
		{reply(six + "ERR value is not an integer or out of range"), rejected, errs.ErrDenied},
		{reply("upstream failure"), maybeRan, errs.ErrUnavailable}, // of a proxy
		{reply("no upstream host"), maybeRan, errs.ErrUnavailable},
		{reply("finished with 2 error(s)"), maybeRan, errs.ErrUnavailable},
		{reply("ERR server connection close"), maybeRan, errs.ErrUnavailable},
		{reply("ERR Connection timed out"), maybeRan, errs.ErrUnavailable},
		{reply("ERR redis temporary failure"), maybeRan, errs.ErrUnavailable},
		{reply("ERR max concurrent connections exceeded"), maybeRan, errs.ErrUnavailable},
		{reply("ERR auth permission deny"), maybeRan, errs.ErrDenied}, // a mistake in the set-up of a proxy or service
		{reply("ERR illegal address"), maybeRan, errs.ErrDenied},
		{reply("ERR client ip is not in whitelist"), maybeRan, errs.ErrDenied},
		{reply("ERR command eval not support for normal user"), maybeRan, errs.ErrDenied},
		{reply("ERR This instance has Lua scripting support disabled"), maybeRan, errs.ErrDenied},
		{reply("ERR max requests limit exceeded"), maybeRan, errs.ErrDenied},
		{redis.ErrClosed, rejected, errs.ErrClosed},
		{redis.ErrPoolTimeout, retryable, errs.ErrUnavailable},
		{&net.OpError{Op: "dial", Err: errors.New("connection refused")}, retryable, errs.ErrUnavailable},
		{&net.OpError{Op: "read", Err: errors.New("i/o timeout")}, maybeRan, errs.ErrUnavailable},
		{tls.RecordHeaderError{Msg: "first record does not look like a TLS handshake", Conn: &net.TCPConn{}}, rejected, errs.ErrDenied},
		{tls.RecordHeaderError{Msg: "oversized record received"}, maybeRan, errs.ErrUnavailable}, // the command was sent
		{ErrClosedByServer, retryable, errs.ErrUnavailable},
		{io.EOF, maybeRan, errs.ErrUnavailable},
		{fmt.Errorf("wrapped: %w", io.ErrUnexpectedEOF), maybeRan, errs.ErrUnavailable},
		{context.Canceled, maybeRan, errs.ErrUnavailable},
	} {
		require.Equal(t, c.fate, classify(c.err), "%v", c.err)
		err := WrapError(c.err)
		require.ErrorIs(t, err, c.match)
		require.ErrorIs(t, err, c.err, "the cause is wrapped")
	}
}

// Every form of authentication error shows where the password goes in the URL.
func TestAuthErrorShowsWhereThePasswordGoes(t *testing.T) {
	for _, text := range []string{"NOAUTH Authentication required.", "ERR Protocol error: unauthenticated multibulk length"} {
		require.ErrorIs(t, WrapError(reply(text)), errs.ErrDenied)
		require.ErrorContains(t, WrapError(reply(text)), "requires a password: redis://user:password@host")
	}
	require.ErrorContains(t, WrapError(reply("WRONGPASS invalid username-password pair or user is disabled.")), "wrong user name or password: redis://user:password@host")
	require.NotContains(t, WrapError(reply("ERR Protocol error: too big mbulk count string")).Error(), "password")
}

// The error names the command or keys even if the server doesn't.
func TestACLErrorNamesTheCommandOrKeys(t *testing.T) {
	s := script.New("acquire.lua", "local n = redis.call('HLEN', KEYS[1])\nredis.call('HSET', KEYS[1], 'a', n)\nreturn 1\n")
	line := 1 + strings.Count(s.Source()[:strings.Index(s.Source(), "'HSET'")], "\n")
	call := script.NewCall(s, []string{"n", "{n}:m"})
	for title, c := range map[string]struct {
		text  string
		named []string
		half  bool
	}{
		"6.2, command": {"ERR Error running script (call to f_9b0e): @user_script:%[1]d: @user_script: %[1]d: The user executing the script can't run this command or subcommand", []string{"acquire.lua", "HSET"}, true},
		"7.0, command": {"ERR The user executing the script can't run this command or subcommand script: 52d5, on @user_script:%d.", []string{"acquire.lua", "HSET"}, true},
		"8.2, command": {"ERR ACL failure in script: User u has no permissions to run the 'hset' command script: 9b0e, on @user_script:%d.", []string{"acquire.lua", "HSET"}, true},
		"8.2, a key":   {"ERR ACL failure in script: No permissions to access a key script: on @user_script:%d.", []string{"HSET", `"n"`, `"{n}:m"`}, true},
		"7.0, keys":    {"NOPERM this user has no permissions to access one of the keys used as arguments", []string{`"n"`, `"{n}:m"`}, false},
		"no line":      {"ERR The user executing the script can't run this command or subcommand, on @user_script:4711.", nil, true},
		"evalsha":      {"NOPERM this user has no permissions to run the 'evalsha' command", []string{"evalsha"}, false},
	} {
		t.Run(title, func(t *testing.T) {
			text := c.text
			if strings.Contains(text, "%") {
				text = fmt.Sprintf(text, line)
			}
			denied := reply(text)
			err := explain(&call, denied)
			require.ErrorIs(t, err, errs.ErrDenied)
			require.ErrorIs(t, err, denied)
			require.NotContains(t, err.Error(), "HLEN")
			for _, name := range c.named {
				require.ErrorContains(t, err, name)
			}
			require.Equal(t, c.half, partiallyRan(denied))
		})
	}
	for _, other := range []error{errors.New("EOF"), reply("OOM command not allowed, on @user_script:3."), reply("WRONGTYPE x")} {
		require.Equal(t, WrapError(other).Error(), explain(&call, other).Error())
		require.False(t, partiallyRan(other))
	}
}
