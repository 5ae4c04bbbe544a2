package holdfastui

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

const (
	maxScanTime = 3 * time.Second
	maxNames    = 20_000
	// maxSilence is the time without a reply from which a scan counts as spoiled by an outage. It may end without an error.
	maxSilence = time.Second
)

// scan is the result of one search for locks. It is shared, and never changes.
type scan struct {
	Locks      []holdfast.Info // a job may be there twice; the later element is the newer one
	Incomplete bool
	LacksJobs  bool  // the search for jobs has stopped early too
	Err        error // the first one
	Began      time.Time

	isSpoiled bool // Redis was unavailable
}

// scan returns a recent search for a glob pattern. If the search stops early, a second search adds the jobs, because no
// report points to a job that fails.
func (h *handler) scan(ctx context.Context, pattern string) *scan {
	return h.scans.get(pattern, func() (*scan, bool) {
		s := &scan{Began: time.Now()}
		s.Incomplete = !h.collect(inspect.WithoutIdleTokens(ctx), pattern, s)
		if s.Incomplete {
			s.LacksJobs = !h.collect(inspect.WithOnlyJobs(ctx), pattern, s)
		}
		return s, s.isSpoiled
	})
}

// scanFor returns a recent search for a filter. With ?, [ or \ a pattern may be meant as a part of a name, which takes a second search.
func (h *handler) scanFor(ctx context.Context, filter string) *scan {
	s := h.scan(ctx, patternOf(filter))
	if !isGlob(filter) || !strings.ContainsAny(filter, `?[\`) {
		return s
	}
	text := h.scan(ctx, "*"+literal(filter)+"*")
	return &scan{
		Locks: slices.Concat(s.Locks, text.Locks), Incomplete: s.Incomplete || text.Incomplete, LacksJobs: s.LacksJobs || text.LacksJobs,
		Err: cmp.Or(s.Err, text.Err), Began: slices.MinFunc([]time.Time{s.Began, text.Began}, time.Time.Compare),
	}
}

// collect adds the names that match pattern to s, and reports whether it found all of them within its limits.
func (h *handler) collect(ctx context.Context, pattern string, s *scan) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.maxScanTime)
	defer cancel()
	limit, repliedAt := len(s.Locks)+h.maxNames, time.Now()
	onReply := func() {
		s.isSpoiled = s.isSpoiled || time.Since(repliedAt) >= maxSilence
		repliedAt = time.Now()
	}
	for info, err := range h.client.Locks(inspect.WithProgress(ctx, func(inspect.Progress) { onReply() }), pattern) {
		onReply() // or the end of ctx
		s.isSpoiled = s.isSpoiled || errors.Is(err, holdfast.ErrUnavailable)
		if ctx.Err() != nil || len(s.Locks) == limit {
			return false
		}
		isFreeToken := info.Kind == holdfast.KindFencedLock && !info.Held() && info.Waiting() == 0 && info.Job == nil
		s.Err = cmp.Or(s.Err, err)
		if err == nil && !isFreeToken {
			s.Locks = append(s.Locks, info)
		}
	}
	return true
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
