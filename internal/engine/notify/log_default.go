package notify

import (
	"context"
	"log/slog"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
)

// defaultHandler is the handler of a client without a logger. It sends slog.Default the errors, and the warnings that have a
// repeat.Mark, without their repetitions. docs/logs.md has the rules. For a lost hold, the calling line is the line of the
// acquisition. A record that has no calling line is shown once an hour for its kind.
type defaultHandler struct {
	repeats *repeat.Limit
	queue   *logQueue
	derive  func(slog.Handler) slog.Handler // adds the attributes and groups of this handler
}

func newDefaultHandler(repeats *repeat.Limit, queue *logQueue) defaultHandler {
	return defaultHandler{repeats: repeats, queue: queue, derive: func(h slog.Handler) slog.Handler { return h }}
}

// HasLogger reports whether the user has given the client a logger.
func (n *Notifier) HasLogger() bool {
	_, isDefault := n.Log.Handler().(defaultHandler)
	return !isDefault
}

// Enabled implements slog.Handler.
func (defaultHandler) Enabled(ctx context.Context, level slog.Level) bool {
	_, isMarked := repeat.MarkOf(ctx)
	return isMarked || level >= slog.LevelError
}

// Handle implements slog.Handler. It looks up the default each time, because a program may set it after it has created
// its client.
func (h defaultHandler) Handle(ctx context.Context, r slog.Record) error {
	mark, isMarked := repeat.MarkOf(ctx)
	if !isMarked {
		mark.Interval = repeat.UsualInterval
	}
	if mark.Interval > 0 {
		if _, isDue := h.repeats.Admit(r.Message, mark.Topic, mark.Interval); !isDue {
			return nil
		}
	}
	r = r.Clone()
	r.AddAttrs(slog.String("note", "repetitions are omitted; holdfast.WithLogger shows all kinds of records"))
	return h.derive(queuedHandler{next: slog.Default().Handler(), logQueue: h.queue}).Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h defaultHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return defaultHandler{h.repeats, h.queue, func(next slog.Handler) slog.Handler { return h.derive(next).WithAttrs(attrs) }}
}

// WithGroup implements slog.Handler.
func (h defaultHandler) WithGroup(name string) slog.Handler {
	return defaultHandler{h.repeats, h.queue, func(next slog.Handler) slog.Handler { return h.derive(next).WithGroup(name) }}
}
