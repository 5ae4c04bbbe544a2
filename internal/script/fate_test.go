package script

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// reply is an error reply of the server.
type reply string

func (r reply) Error() string { return string(r) }
func (reply) RedisError()     {}

// What a failure says about the command decides whether it is sent again, and as
// what it is told.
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
		{reply("TRYAGAIN Multiple keys request during rehashing of slot"), retryable, errs.ErrUnavailable},
		{reply("MISCONF Redis is configured to save RDB snapshots"), retryable, errs.ErrUnavailable},
		{reply("WRONGPASS invalid username-password pair"), rejected, errs.ErrDenied},
		{reply("NOPERM this user has no permissions"), rejected, errs.ErrDenied},
		{reply("OOM command not allowed when used memory > 'maxmemory'."), rejected, errs.ErrDenied},
		{reply("WRONGTYPE Operation against a key"), rejected, errWrongType},
		{reply(six + "WRONGTYPE Operation against a key"), rejected, errWrongType},
		{reply("ERR unknown command 'evalsha', with args beginning with: "), rejected, errs.ErrDenied},
		{reply("ERR Unknown subcommand or wrong number of arguments for 'SHARDNUMSUB'"), rejected, errs.ErrDenied},
		{reply("ERR value is not an integer or out of range script: 3cd6, on @user_script:56."), rejected, errs.ErrDenied},
		{reply(six + "ERR value is not an integer or out of range"), rejected, errs.ErrDenied},
		{reply("upstream failure"), maybeRan, errs.ErrDenied}, // of a proxy
		{reply("ERR Connection timed out"), maybeRan, errs.ErrDenied},
		{redis.ErrClosed, rejected, errs.ErrClosed},
		{redis.ErrPoolTimeout, retryable, errs.ErrUnavailable},
		{&net.OpError{Op: "dial", Err: errors.New("connection refused")}, retryable, errs.ErrUnavailable},
		{&net.OpError{Op: "read", Err: errors.New("i/o timeout")}, maybeRan, errs.ErrUnavailable},
		{tls.RecordHeaderError{Msg: "first record does not look like a TLS handshake", Conn: &net.TCPConn{}}, rejected, errs.ErrDenied},
		{tls.RecordHeaderError{Msg: "oversized record received"}, maybeRan, errs.ErrUnavailable}, // the command was sent
		{io.EOF, maybeRan, errs.ErrUnavailable},
		{fmt.Errorf("wrapped: %w", io.ErrUnexpectedEOF), maybeRan, errs.ErrUnavailable},
		{context.Canceled, maybeRan, errs.ErrUnavailable},
	} {
		require.Equal(t, c.fate, classify(c.err), "%v", c.err)
		err := WrapError(c.err)
		require.ErrorIs(t, err, c.match)
		require.ErrorIs(t, err, c.err, "the cause stays in it")
	}
}

// However a server says that it wants a password, the error says where it goes.
func TestAuthErrorShowsWhereThePasswordGoes(t *testing.T) {
	for _, text := range []string{"NOAUTH Authentication required.", "ERR Protocol error: unauthenticated multibulk length"} {
		require.ErrorIs(t, WrapError(reply(text)), errs.ErrDenied)
		require.ErrorContains(t, WrapError(reply(text)), "requires a password: redis://user:password@host")
	}
	require.ErrorContains(t, WrapError(reply("WRONGPASS invalid username-password pair or user is disabled.")), "wrong user name or password: redis://user:password@host")
	require.NotContains(t, WrapError(reply("ERR Protocol error: too big mbulk count string")).Error(), "password")
}
