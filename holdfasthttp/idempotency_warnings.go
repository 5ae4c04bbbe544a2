package holdfasthttp

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-go/holdfast/rlock"
)

// mistake is a likely mistake in the use of Idempotency. A correct program can look the same, so it is only logged.
type mistake struct{ message, detail, advice string }

var (
	emptyCaller = mistake{
		"holdfast: IdempotencyConfig.Caller returned an empty string, so accounts may get each other's responses",
		"authentication may run after Idempotency, or keep the account in a framework's own context",
		"authenticate before Idempotency, and pass the account on in the request's context",
	}
	outerLock = mistake{
		"holdfast: a lock is held outside Idempotency, so the handler keeps running if that lock is lost",
		"outer middleware has acquired a lock, and Idempotency doesn't pass on the cancellation of the request's context",
		"acquire locks and permits inside Idempotency; see docs/guide/patterns.md#run-a-request-once",
	}
	storedEmptyResponse = mistake{
		"holdfast: a handler wrote no response, so an empty 200 was stored and every retry gets it",
		"a framework's adapter may write the response to another writer, or after the handler has returned",
		"use an adapter from docs/guide/frameworks.md; if the empty 200 is intended, call WriteHeader",
	}
	storedFailure = mistake{
		"holdfast: a temporary failure was stored, so every retry gets it",
		"IdempotencyConfig.Retryable isn't set, so every response is stored",
		"reply with 423 if a lock wasn't acquired and nothing has changed, and make only 423 Retryable; " +
			"a timeout or a failed call can cause a 503 or 504 after the request has taken effect",
	}
)

// mistakeLog logs each mistake once.
type mistakeLog struct {
	log *slog.Logger // nil means the default

	mu     sync.Mutex
	logged []mistake
}

func (l *mistakeLog) add(m mistake, r *http.Request, attrs ...slog.Attr) {
	l.mu.Lock()
	isLogged := slices.Contains(l.logged, m)
	if !isLogged {
		l.logged = append(l.logged, m)
	}
	l.mu.Unlock()
	if isLogged {
		return
	}
	attrs = append(attrs,
		slog.String("method", strings.Clone(r.Method)), slog.String("path", strings.Clone(r.URL.EscapedPath())),
		slog.String("detail", m.detail), slog.String("advice", m.advice))
	cmp.Or(l.log, slog.Default()).LogAttrs(context.Background(), slog.LevelWarn, m.message, attrs...)
}

// warnOfRequest logs the mistakes that show before the handler runs.
func (m *idempotency) warnOfRequest(r *http.Request, caller string) {
	if caller == "" {
		m.mistakes.add(emptyCaller, r)
	}
	// The lock of an outer Idempotency is no mistake, because this one has its own lock.
	if hold, ok := rlock.FromContext(r.Context()); ok && !strings.HasPrefix(hold.Name(), namePrefix) {
		m.mistakes.add(outerLock, r, slog.String("name", hold.Name()))
	}
}

// warnOfStored logs the mistakes that show in a stored response.
func (x *exchange) warnOfStored() {
	switch status := x.storedStatus; {
	case x.wroteNothing:
		x.mistakes.add(storedEmptyResponse, x.r)
	case invitesRetry(status) && x.cfg.Retryable == nil:
		x.mistakes.add(storedFailure, x.r, slog.Int("status", status), slog.Duration("keep", x.cfg.Keep))
	}
}

func invitesRetry(status int) bool {
	switch status {
	case http.StatusLocked, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}
