package holdfastui

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

const (
	maxScanTime = 3 * time.Second
	maxNames    = 20_000
)

// scan is the result of one search for locks. It is shared, and never changes.
type scan struct {
	Locks      []holdfast.Info
	Incomplete bool
	Err        error // the first one
	Began      time.Time
}

// scan returns a recent search for a glob pattern.
func (h *handler) scan(ctx context.Context, pattern string) *scan {
	return h.scans.get(pattern, func() *scan {
		s := &scan{Began: time.Now()}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.maxScanTime)
		defer cancel()
		for info, err := range h.client.Locks(ctx, pattern) {
			if s.Incomplete = ctx.Err() != nil || len(s.Locks) == h.maxNames; s.Incomplete {
				break
			}
			isFreeToken := info.Kind == holdfast.KindFencedLock && !info.Held() && info.Waiting() == 0 && info.Job == nil
			if s.Err = cmp.Or(s.Err, err); err == nil && !isFreeToken {
				s.Locks = append(s.Locks, info)
			}
		}
		return s
	})
}

// isGlob reports whether a filter is a pattern. Any other filter matches as a substring.
func isGlob(filter string) bool { return strings.ContainsAny(filter, "*?[") }

// patternOf returns the glob pattern for a filter.
func patternOf(filter string) string {
	switch {
	case filter == "":
		return "*"
	case isGlob(filter):
		return filter
	}
	return "*" + literal(filter) + "*"
}

// literal returns a pattern that matches only its argument.
var literal = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace
