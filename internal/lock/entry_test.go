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

// A log handler is the user's code, which may look at the lock.
func TestNothingIsLoggedUnderTheMutex(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e := s.entry(t)
		looks := &looking{Handler: slog.DiscardHandler, n: e}
		s.Log = slog.New(looks)
		w := &waiter{ticket: &ticket{id: "c:go:1"}}
		e.lock()
		e.active.tickets.scheduleDequeue(w)
		e.onDequeueReplyLocked(&command{waiter: w}, script.Reply{Err: os.ErrInvalid})
		e.onReleaseReplyLocked(time.Now(), &command{}, script.Reply{}, result{code: codeOK, subscribers: -1})
		e.unlock()
		require.Equal(t, []bool{true, true}, looks.free)
	})
}

// looking looks at a name whenever something is logged.
type looking struct {
	slog.Handler
	n    *entry
	free []bool
}

func (*looking) Enabled(context.Context, slog.Level) bool { return true }

func (l *looking) Handle(context.Context, slog.Record) error {
	free := l.n.mu.TryLock()
	if free {
		l.n.mu.Unlock()
	}
	l.free = append(l.free, free)
	return nil
}
