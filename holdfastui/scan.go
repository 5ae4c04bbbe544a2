package holdfastui

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/base/task"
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
	return h.scans.get(pattern, scanShare, func() (*scan, effort) {
		s := &scan{Began: time.Now()}
		s.Incomplete = !h.collect(inspect.WithoutIdleTokens(ctx), pattern, s)
		if s.Incomplete {
			s.LacksJobs = !h.collect(inspect.WithOnlyJobs(ctx), pattern, s)
		}
		return s, s.effort()
	})
}

func (s *scan) effort() effort { return effort{time.Since(s.Began), s.isSpoiled} }

// scanJobs returns a recent search for all jobs, for a page with the given readings.
func (h *handler) scanJobs(ctx context.Context, readings []reading) *scan {
	return h.jobs.get("", rareShare, func() (*scan, effort) {
		s := &scan{Began: time.Now()}
		s.LacksJobs = !h.collect(inspect.WithOnlyJobs(ctx), "*", s)
		h.charge(readings, s.effort())
		return s, s.effort()
	})
}

// charge postpones the next scan of a filter for other work that its page has caused.
func (h *handler) charge(readings []reading, spent effort) {
	if !spent.isSpoiled {
		h.scans.postpone(readings[0].pattern(), scanShare, spent.cost)
	}
}

// scanFor returns a recent search for the readings of a filter.
func (h *handler) scanFor(ctx context.Context, readings []reading) *scan {
	if len(readings) == 1 {
		return h.scan(ctx, readings[0].pattern())
	}
	all := &scan{Began: time.Now()}
	for _, r := range readings {
		s := h.scan(ctx, r.pattern())
		for i := range s.Locks {
			if r.allowsGap(s.Locks[i].Name) {
				all.Locks = append(all.Locks, s.Locks[i])
			}
		}
		all.Incomplete, all.LacksJobs = all.Incomplete || s.Incomplete, all.LacksJobs || s.LacksJobs
		all.Err, all.Began = cmp.Or(all.Err, s.Err), task.Earlier(all.Began, s.Began)
	}
	return all
}

// collect adds the names that match pattern to s, and reports whether it found all of them within its limits.
func (h *handler) collect(ctx context.Context, pattern string, s *scan) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*h.maxScanTime)
	defer cancel()
	limit, repliedAt, timeLeft := len(s.Locks)+h.maxNames, time.Now(), h.maxScanTime
	onReply := func() {
		silence := time.Since(repliedAt)
		s.isSpoiled, repliedAt = s.isSpoiled || silence >= maxSilence, time.Now()
		if timeLeft -= min(silence, maxSilence); timeLeft <= 0 { // a node that hangs must leave time for the others
			cancel()
		}
	}
	for info, err := range h.client.Locks(inspect.WithProgress(ctx, func(inspect.Progress) { onReply() }), pattern) {
		onReply() // or the end of ctx
		s.isSpoiled = s.isSpoiled || errors.Is(err, holdfast.ErrUnavailable)
		if ctx.Err() != nil || len(s.Locks) == limit {
			return false
		}
		s.Err = cmp.Or(s.Err, err)
		if err == nil && !isIdleToken(info) {
			s.Locks = append(s.Locks, info)
		}
	}
	return true
}

// isIdleToken reports whether all that exists of a name is the token of a fenced lock.
func isIdleToken(i holdfast.Info) bool {
	return i.Kind == holdfast.KindFencedLock && !i.Held() && i.Waiting() == 0 && i.Job == nil
}
