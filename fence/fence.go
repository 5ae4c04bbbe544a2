package fence

import (
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast"
)

// ErrStale means that a newer holder has written or claimed the row or value, so nothing was changed.
// Usually the caller has lost the lock. If instead Redis has lost tokens, raise them with
// FencedLock.RaiseToken. The concrete error is a [*StaleError].
var ErrStale = errors.New("fence: a newer holder was here")

// StaleError is an [ErrStale] with the two tokens.
type StaleError struct {
	// Token is the caller's token, and Seen is the largest that the resource has seen.
	// If they are equal, another holder has written with the same token; see [Table.By].
	Token, Seen int64
}

func (e *StaleError) Error() string {
	if e.Seen == e.Token {
		return fmt.Sprintf("%v: another holder used token %d, so Redis has lost tokens; nothing was written; "+
			"call FencedLock.RaiseToken and acquire the lock again", ErrStale, e.Token)
	}
	return fmt.Sprintf("%v: token %d, but %d was seen: nothing was written", ErrStale, e.Token, e.Seen)
}

// Is reports whether target is ErrStale.
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// maxToken is the largest token that a lock issues.
const maxToken = 1<<52 - 1

func checkToken(token int64) error {
	switch {
	case token == 0:
		return invalid("token 0: the hold has no fencing token; use a FencedLock, also to re-enter one, and under a multi lock get each member's hold from holdfast.HoldOf")
	case token < 0, token > maxToken:
		return invalid("token %d is not between 1 and 2^52 - 1; pass the result of Hold.Token", token)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: fence: %s", holdfast.ErrInvalid, fmt.Sprintf(format, args...))
}
