package notify

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// A hold may be lost before its caller's goroutine has emitted Acquired.
func TestAcquiredIsEmittedBeforeTheEndEvent(t *testing.T) {
	var events []string
	s := &Notifier{Observe: func(e hold.Event) { events = append(events, fmt.Sprintf("%T", e)) }}
	newTracker := func() *Tracker { return s.NewTracker(hold.Subject{}, time.Now()) }
	ctx, early, late, refused := t.Context(), newTracker(), newTracker(), newTracker()
	early.Lost(errs.ErrLost)
	s.Flush(time.Now().Add(time.Minute))
	early.Released(ctx, nil)
	s.BeginAcquire(hold.Subject{})("", nil, early, late)
	late.Released(ctx, nil)
	late.LostAtRelease(ctx, errs.ErrLost)
	refused.Released(ctx, nil) // its caller had already returned an error
	s.BeginAcquire(hold.Subject{})("", errs.ErrNotAcquired)
	require.Equal(t, []string{
		"hold.Wanted", "hold.Acquired", "hold.HoldLost", "hold.Acquired", "hold.Released",
		"hold.Wanted", "hold.Refused",
	}, events)
}
