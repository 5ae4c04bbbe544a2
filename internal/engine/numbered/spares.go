package numbered

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// sender is the memory of a queue's goroutine, which the client reuses once that goroutine has nothing left to send.
type sender struct {
	turn    throttle.Turn
	ops     []*pendingOp // of the next commands
	command command      // each has new arguments, which hooks can reach

	// These belong to the batches among ops. The operations of a batch are never requeued, so they end with their command.
	built   []Operation // of the last batch
	batches []builtBatch
	pending []pendingOp
	replies []Reply
}

// forgetOperations empties the lists, after all of ops have been finished or requeued.
func (s *sender) forgetOperations() {
	s.ops, s.built = emptied(s.ops), emptied(s.built)
	s.batches, s.pending, s.replies = emptied(s.batches), emptied(s.pending), emptied(s.replies)
}

func (s *sender) Poison() {
	s.turn = throttle.Turn{}
	s.forgetOperations()
	s.command.reset(nil, nil, 0)
}

// extend appends n zero elements to *s and returns them. If *s moves later, they stay where they are.
func extend[T any](s *[]T, n int) []T {
	*s = append(*s, make([]T, n)...)
	return (*s)[len(*s)-n:]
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
