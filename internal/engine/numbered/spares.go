package numbered

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// sender is the memory of a queue's goroutine, which the client reuses once that goroutine has nothing left to send.
type sender struct {
	turn    throttle.Turn
	ops     []*pendingOp // of the next commands
	built   []Operation  // of the last batch; see Batch.Build
	command command      // the transport copies its arguments, and doesn't use it after an attempt has ended
}

func (s *sender) Poison() {
	s.command.reset(nil, nil, 0)
	*s = sender{ops: emptied(s.ops), built: emptied(s.built), command: s.command}
}

// emptied returns s without its elements, which it zeroes.
func emptied[T any](s []T) []T {
	clear(s)
	return s[:0]
}

// timeout is the timer of a call of Do. It never fires after Stop, so the next call can use it.
type timeout struct{ timer *time.Timer }

// after is time.After.
func (t *timeout) after(d time.Duration) <-chan time.Time {
	if t.timer == nil {
		t.timer = time.NewTimer(d)
	} else {
		t.timer.Reset(d)
	}
	return t.timer.C
}

func (t *timeout) Poison() {
	if t.timer != nil {
		t.timer.Stop()
	}
}
