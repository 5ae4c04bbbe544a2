package notify

import (
	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// WarnAboutCode logs a warning about the user's call at site. Every call at that line may cause it, so its repetitions are
// suppressed also with a logger. message must be constant.
func (n *Notifier) WarnAboutCode(site hold.CallSite, message string, attrs ...any) {
	if suppressed, isDue := n.Repeats.Admit(message, site.String(), repeat.UsualInterval); isDue {
		n.Log.WarnContext(repeat.Admitted(), message, append(attrs, "suppressed", suppressed)...)
	}
}

// StoredLimit is a limit in Redis that differs from the default that a caller has passed.
type StoredLimit struct {
	Kind, Name      string
	Stored, Default string
	Remedy          string
	Site            hold.CallSite // of the call that found it
}

// WarnStoredLimit logs that a stored limit differs from the caller's default.
func (n *Notifier) WarnStoredLimit(l StoredLimit) {
	n.WarnAboutCode(l.Site, "holdfast: a stored limit differs from the default in the code", "kind", l.Kind, "name", l.Name,
		"stored", l.Stored, "default", l.Default, "remedy", l.Remedy, "asked", l.Site)
}

// WarnUnset logs that a call waits for a semaphore that has no number of permits.
func (n *Notifier) WarnUnset(name string, site hold.CallSite) {
	n.WarnAboutCode(site, "holdfast: waiting for a semaphore without permits: "+errs.UnsetAdvice+"; ignore this if another call will add them",
		"name", name, "waits", site)
}
