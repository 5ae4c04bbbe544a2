package task

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// ErrGoexit is the error of a function of the user's that neither returned nor panicked.
var ErrGoexit = errors.New("runtime.Goexit was called, as by t.Fatal; return an error instead")

// Isolate calls f on a new goroutine and blocks until it ends, so that runtime.Goexit in f doesn't end the caller.
// It returns the error of f, or ErrGoexit with the stack. It doesn't recover a panic.
func Isolate(f func() error) error {
	result := make(chan error, 1)
	go func() {
		hasReturned := false
		defer func() {
			if hasReturned {
				return
			}
			if p := recover(); p != nil {
				panic(p) // the caller must not continue while the process crashes
			}
			result <- fmt.Errorf("%w\n\n%s", ErrGoexit, debug.Stack())
		}()
		result <- f()
		hasReturned = true
	}()
	return <-result
}
