package notify

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// Flush blocks until the queued events and log records are delivered, or until the deadline.
func (n *Notifier) Flush(deadline time.Time) {
	n.events.Flush(time.Until(deadline)) // first: an observer that panics is logged
	n.logs.records.Flush(time.Until(deadline))
}

// logQueue holds the records that the user's handler hasn't seen yet.
type logQueue struct {
	records task.Queue
	dropped atomic.Int64 // records that found the queue full, and aren't reported yet
}

// queuedHandler is a slog.Handler that never blocks.
type queuedHandler struct {
	next     slog.Handler
	logQueue *logQueue
}

// Enabled implements slog.Handler. The user's handler decides later, because its Enabled may block too.
func (queuedHandler) Enabled(context.Context, slog.Level) bool { return true }

// Handle implements slog.Handler.
func (h queuedHandler) Handle(ctx context.Context, r slog.Record) error {
	r = r.Clone()
	queued := h.logQueue.records.TryAdd(func() {
		h.deliver(ctx, r)
		if n := h.logQueue.dropped.Swap(0); n > 0 {
			const msg = "holdfast: log records were dropped because the handler is too slow"
			notice := slog.NewRecord(time.Now(), slog.LevelWarn, msg, 0)
			notice.AddAttrs(slog.Int64("records", n))
			h.deliver(context.Background(), notice)
		}
	})
	if !queued {
		h.logQueue.dropped.Add(1)
	}
	return nil
}

// deliver calls the user's handler. A panic on this goroutine would end a process that holds locks.
func (h queuedHandler) deliver(ctx context.Context, r slog.Record) {
	defer func() {
		if p := recover(); p != nil {
			_, _ = fmt.Fprintf(os.Stderr, "holdfast: the log handler panicked on %q: %v\n", r.Message, p) // the last resort
		}
	}()
	if h.next.Enabled(ctx, r.Level) {
		_ = h.next.Handle(ctx, r) // slog.Logger ignores this error too
	}
}

// WithAttrs implements slog.Handler.
func (h queuedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return queuedHandler{next: h.next.WithAttrs(attrs), logQueue: h.logQueue}
}

// WithGroup implements slog.Handler.
func (h queuedHandler) WithGroup(name string) slog.Handler {
	return queuedHandler{next: h.next.WithGroup(name), logQueue: h.logQueue}
}
