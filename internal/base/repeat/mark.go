package repeat

import (
	"context"
	"time"
)

// Mark says that a client without a logger shows a log record, and how often. It is passed in the record's context.
type Mark struct {
	// Topic is what records must share, besides their message, to count as repetitions. It must come from a small set, such as
	// causes or source lines, and must not contain a name.
	Topic string
	// Interval is the least time between two repetitions.
	Interval time.Duration
}

type markKey struct{}

func (m Mark) context() context.Context { return context.WithValue(context.Background(), markKey{}, m) }

// Once returns the context for a record that is shown once for its topic.
func Once(topic string) context.Context { return Mark{topic, Forever}.context() }

// AtLine returns the context for a record that is shown once per UsualInterval for a line of the user's code.
func AtLine(line string) context.Context { return Mark{line, UsualInterval}.context() }

// Usually returns the context for a record that has no calling line, and is shown once per UsualInterval.
func Usually() context.Context { return AtLine("") }

// Admitted returns the context for a record that is always shown, because its sender limits the rate, as with Limit.Admit.
func Admitted() context.Context { return Mark{}.context() }

// MarkOf returns the mark in a record's context.
func MarkOf(ctx context.Context) (m Mark, isMarked bool) {
	m, isMarked = ctx.Value(markKey{}).(Mark)
	return m, isMarked
}
