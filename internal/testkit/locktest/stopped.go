package locktest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/rlock"
)

// HoldThroughStop is the body of a child process that its parent stops for longer than the lease. It locks l,
// prints "held", and spins until it detects a pause of at least stopped. It then prints two lines: whether the
// hold's context was already done and whether its cause is ErrLost; and whether Unlock returned ErrNotHeld and
// ErrLost.
//
// It spins on a single thread, so that no watchdog timer fires before the check. It exits when its standard input
// is closed.
func HoldThroughStop(l rlock.Locker, stopped time.Duration) error {
	runtime.GOMAXPROCS(1)
	h, err := l.Lock(context.Background())
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // returns when the parent exits
		os.Exit(1)
	}()
	last := time.Now() // before printing, because the parent may then stop us immediately
	fmt.Println("held")
	for {
		now := time.Now()
		if now.Sub(last) > stopped {
			break
		}
		last = now
	}
	at, cause := h.Context().Err(), context.Cause(h.Context())
	fmt.Println(at != nil, errors.Is(cause, errs.ErrLost))
	err = h.Unlock(context.Background())
	fmt.Println(errors.Is(err, errs.ErrNotHeld), errors.Is(err, errs.ErrLost))
	return nil
}
