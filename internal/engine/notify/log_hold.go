package notify

import (
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// LogAboutHold logs the loss or leak of a hold or permit that was acquired at site. A logger gets every such record. message
// must be constant.
func (n *Notifier) LogAboutHold(level slog.Level, site hold.CallSite, message string, attrs ...any) {
	n.Log.Log(repeat.AtLine(site.String()), level, message, append(attrs, "taken", site)...)
}

// The kinds under which Repeats counts expiries, whatever their messages.
const (
	expiryKind      = "the expiry of a fixed lease"
	expiryQueryKind = "the query about an expiry"
)

// LogExpiry is LogAboutHold for the expiry of a fixed lease. That may be a cooldown, so a client without a logger shows it
// only once for each line, and it hides no other loss.
func (n *Notifier) LogExpiry(level slog.Level, site hold.CallSite, message string, attrs ...any) {
	if !n.HasLogger() {
		if _, isDue := n.Repeats.Admit(expiryKind, site.String(), repeat.Forever); !isDue {
			return
		}
	}
	n.Log.Log(repeat.Admitted(), level, message, append(attrs, "taken", site)...)
}

// MayQueryForExpiry reports whether an expiry is worth a command that decides whether to call LogExpiry. Without a logger,
// that is true once a minute for each line, and only until an expiry of that line has been shown.
func (n *Notifier) MayQueryForExpiry(site hold.CallSite) bool {
	if n.HasLogger() {
		return n.Log.Handler() != slog.DiscardHandler
	}
	line := site.String()
	_, isDue := n.Repeats.Admit(expiryQueryKind, line, time.Minute)
	return isDue && n.Repeats.IsDue(expiryKind, line)
}
