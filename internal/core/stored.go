package core

import (
	"sync"
	"time"
)

// storedLimitInterval is the least time between two warnings about the stored limits of one kind of primitive.
const storedLimitInterval = time.Minute

// StoredLimit is a limit in Redis that differs from the default that a caller has passed.
type StoredLimit struct {
	Kind, Name      string
	Stored, Default string
	Remedy          string
}

// storedLimitWarnings limits the rate of WarnStoredLimit. It goes by kind, because there may be millions of names.
type storedLimitWarnings struct {
	mu    sync.Mutex
	kinds map[string]storedLimitWarning
}

type storedLimitWarning struct {
	at         time.Time
	suppressed int64 // since then
}

// admit reports whether a warning is due, and how many were suppressed before it.
func (w *storedLimitWarnings) admit(kind string) (suppressed int64, isDue bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, ok := w.kinds[kind]
	if ok && time.Since(last.at) < storedLimitInterval {
		last.suppressed++
		w.kinds[kind] = last
		return 0, false
	}
	if w.kinds == nil {
		w.kinds = make(map[string]storedLimitWarning)
	}
	w.kinds[kind] = storedLimitWarning{at: time.Now()}
	return last.suppressed, true
}

// WarnStoredLimit logs that a stored limit differs from the caller's default, at most once a minute for each kind.
func (s *Services) WarnStoredLimit(l StoredLimit) {
	if suppressed, isDue := s.storedLimits.admit(l.Kind); isDue {
		s.Log.Warn("holdfast: a stored limit differs from the default in the code", "kind", l.Kind, "name", l.Name,
			"stored", l.Stored, "default", l.Default, "remedy", l.Remedy, "suppressed", suppressed)
	}
}
