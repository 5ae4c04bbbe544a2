package lock

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// A log handler is user code, and may call the lock.
func TestNothingIsLoggedUnderTheMutex(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e := s.entry(t)
		var free []bool
		s.Notify.Log = slog.New(logHook(func(slog.Record) {
			isFree := e.mu.TryLock()
			if isFree {
				e.mu.Unlock()
			}
			free = append(free, isFree)
		}))
		left := []*ticket{{}}
		e.lock()
		e.active.tickets.toDequeue = left
		e.claim.prepareAcquire(s.plain, "c:go:1")
		e.onDequeueReplyLocked(&command{tickets: sentTickets{remove: left}}, script.Reply{Err: os.ErrInvalid})
		e.onReleaseReplyLocked(time.Now(), &command{}, script.Reply{}, result{code: codeOK, subscribers: -1})
		e.unlock()
		require.Equal(t, []bool{true, true}, free)
	})
}

// A log handler may be slow, and the holders must stop at once.
func TestAllContextsEndBeforeALossIsLogged(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		second, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		firstDone, secondDone := first.Context().Done(), second.Context().Done()
		var bothEnded []bool
		s.Notify.Log = slog.New(logHook(func(slog.Record) {
			bothEnded = append(bothEnded, task.IsClosed(firstDone) && task.IsClosed(secondDone))
		}))
		s.lock(s.reader).l.MarkLost([]string{first.Owner()}, "was forced open")
		require.Equal(t, []bool{true, true}, bothEnded)
	})
}
