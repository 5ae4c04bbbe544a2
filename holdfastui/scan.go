package holdfastui

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast"
)

const (
	maxScanTime = time.Second
	maxNames    = 500
	// restFactor is how many times its own duration a scan is reused.
	restFactor = 9
)

// scan is the result of one search for locks.
type scan struct {
	Locks      []holdfast.Info // those that need attention first
	Incomplete bool
	Err        error // the first one

	pattern    string
	validUntil time.Time
}

// scanCache keeps open pages from loading Redis.
type scanCache struct {
	running singleflight.Group
	last    atomic.Pointer[scan]
}

func (c *scanCache) get(ctx context.Context, client *holdfast.Client, pattern string) *scan {
	if last := c.last.Load(); last != nil && last.pattern == pattern && time.Now().Before(last.validUntil) {
		return last
	}
	result, _, _ := c.running.Do(pattern, func() (any, error) { // the scan has its own errors
		s := runScan(context.WithoutCancel(ctx), client, pattern)
		c.last.Store(s)
		return s, nil
	})
	return result.(*scan)
}

func runScan(ctx context.Context, client *holdfast.Client, pattern string) *scan {
	start, s := time.Now(), &scan{pattern: pattern}
	ctx, cancel := context.WithTimeout(ctx, maxScanTime)
	defer cancel()
	for info, err := range client.Locks(ctx, pattern) {
		if s.Incomplete = ctx.Err() != nil || len(s.Locks) == maxNames; s.Incomplete {
			break
		}
		isFreeToken := info.Kind == holdfast.KindFencedLock && !info.Held() && info.Waiting() == 0
		if s.Err = cmp.Or(s.Err, err); err == nil && !isFreeToken {
			s.Locks = append(s.Locks, info)
		}
	}
	slices.SortFunc(s.Locks, func(a, b holdfast.Info) int {
		return cmp.Or(cmp.Compare(urgency(b), urgency(a)), strings.Compare(a.Name, b.Name))
	})
	s.validUntil = time.Now().Add(restFactor * time.Since(start))
	return s
}

func urgency(i holdfast.Info) int {
	switch {
	case i.IsDeadlocked():
		return 3
	case i.IsStuck():
		return 2
	case i.Held():
		return 1
	}
	return 0
}
