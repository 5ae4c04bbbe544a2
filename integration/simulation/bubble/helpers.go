package bubble

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// Moment is enough for a few commands, and is shorter than any timeout.
const Moment = 15 * RoundTrip

// Main runs the tests of a package with the invariant checks of locks, and without the log of go-redis. It exits.
func Main(m *testing.M) {
	SilenceLogs()
	lock.EnableInvariantChecks()
	os.Exit(m.Run())
}

// Result is the result of an acquisition.
type Result struct {
	Hold *holdfast.Hold
	Err  error
}

// Async runs an acquisition on a goroutine of its own.
func Async(f func() (*holdfast.Hold, error)) <-chan Result {
	c := make(chan Result, 1)
	go func() {
		h, err := f()
		c <- Result{h, err}
	}()
	return c
}

// ErrOf returns the error of a call whose result doesn't matter.
func ErrOf[T any](_ T, err error) error { return err }

// Val returns the value of a go-redis command, which must have succeeded. The command's own Val is zero after an error.
func Val[T any](tb testing.TB, cmd interface{ Result() (T, error) }) T {
	tb.Helper()
	val, err := cmd.Result()
	require.NoError(tb, err)
	return val
}
