package pubsub

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// rejection is what an error reply to SUBSCRIBE means for the channels of that command.
type rejection int

const (
	// temporary passes by itself, as when this node doesn't currently serve the channels. Waiters make no extra polls.
	temporary rejection = iota
	// refused makes waiters poll. It may concern only one of the channels.
	refused
	// unsupported makes waiters poll, and concerns all channels.
	unsupported
)

func rejectionOf(reply error) rejection {
	switch err := transport.WrapError(reply); {
	case transport.LacksSubscribe(reply):
		return unsupported
	case errors.Is(err, script.ErrUpstream): // Redis may be back long before the next SUBSCRIBE
		return refused
	case script.Temporary(err):
		return temporary
	}
	return refused
}

// handleRejectionLocked handles an error reply, which belongs to the oldest pending SUBSCRIBE. It returns a rejected
// channel, unless it isn't known yet which of the command's channels was rejected.
func (l *link) handleRejectionLocked(kind rejection) (rejected string) {
	c := l.conn
	// The server replies to commands in order, and to all channels of a command at once.
	first := slices.IndexFunc(c.sent, func(channels []string) bool { return c.pending[channels[0]] })
	if c.verb != l.verbs.subscribe || first < 0 {
		return ""
	}
	c.sent = c.sent[first:]
	for _, channel := range c.sent[0] {
		switch t := l.topics[channel]; {
		case !c.pending[channel]: // already confirmed
		case kind == temporary && l.sharded():
			l.retryLocked(t)
		case kind != unsupported && len(c.sent[0]) > 1:
			t.alone = true // to find out which channel was rejected
		default:
			t.retryAt = c.retryTime(time.Now(), kind)
			t.setRefusedLocked(t.isRefused || kind != temporary)
			rejected = channel
		}
		l.endPendingLocked(channel)
	}
	return rejected
}

// retryTime returns when to subscribe again to a channel that was rejected at now. If the command is unsupported, all channels
// share that time, because the link scans its unconfirmed channels whenever one of them is due.
func (c *connection) retryTime(now time.Time, kind rejection) time.Time {
	if kind != unsupported {
		return now.Add(rejectedBackoff)
	}
	if !now.Before(c.sharedRetryAt) {
		c.sharedRetryAt = now.Add(rejectedBackoff)
	}
	return c.sharedRetryAt
}

// logRejection logs at most one lasting and one temporary rejection per rejectedBackoff. Without channels, every wait causes one.
func (h *Hub) logRejection(channel string, err error) {
	const message = "holdfast: waiting without notifications: SUBSCRIBE was refused"
	ctx := repeat.Once("")
	class := "lasting"
	if script.Temporary(transport.WrapError(err)) { // no fault of the set-up
		ctx = context.Background()
		class = "temporary"
	}
	if _, isDue := h.repeats.Admit(message, class, rejectedBackoff); isDue {
		h.log.WarnContext(ctx, message, "channel", channel, "cause", transport.Redact(err))
	}
}
