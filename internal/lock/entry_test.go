package lock

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A log handler is user code, and may call the lock.
func TestNothingIsLoggedUnderTheMutex(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e := s.entry(t)
		probe := &mutexProbe{Handler: slog.DiscardHandler, entry: e}
		s.Log = slog.New(probe)
		w := &waiter{ticket: &ticket{id: "c:go:1"}}
		e.lock()
		e.active.tickets.scheduleDequeue(w)
		e.onDequeueReplyLocked(&command{waiter: w}, script.Reply{Err: os.ErrInvalid})
		e.onReleaseReplyLocked(time.Now(), &command{}, script.Reply{}, result{code: codeOK, subscribers: -1})
		e.unlock()
		require.Equal(t, []bool{true, true}, probe.free)
	})
}

// mutexProbe is a log handler that records whether the entry's mutex is free.
type mutexProbe struct {
	slog.Handler
	entry *entry
	free  []bool
}

func (*mutexProbe) Enabled(context.Context, slog.Level) bool { return true }

func (p *mutexProbe) Handle(context.Context, slog.Record) error {
	free := p.entry.mu.TryLock()
	if free {
		p.entry.mu.Unlock()
	}
	p.free = append(p.free, free)
	return nil
}
