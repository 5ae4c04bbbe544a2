package main

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// On a busy machine, a master may be unresponsive for long enough to cause an unplanned failover. That can lose data
// like any other, so it is detected and recorded in the history.

var unplanned = kind{name: "unplanned-failover"}

// masterWatcher records changes of master that no fault caused.
type masterWatcher struct {
	w    *world
	stop context.CancelFunc
	wg   sync.WaitGroup
	seen []history.Event // read after close
}

// stale is how long before a change was seen the old master may have lost its
// replicas.
const stale = 2*downAfter + time.Second

func watchMasters(ctx context.Context, w *world) *masterWatcher {
	ctx, stop := context.WithCancel(ctx)
	l := &masterWatcher{w: w, stop: stop}
	if w.top.Kind() != topology.Single {
		l.wg.Go(func() { l.watch(ctx) })
	}
	return l
}

func (l *masterWatcher) watch(ctx context.Context) {
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	before := ""
	for {
		now, ours := l.masters(ctx), l.w.changing.Load() != 0
		switch {
		case ours:
			before = "" // accept whichever masters come next
		case now == "":
		case before != "" && now != before:
			l.w.tell("         an unplanned failover: %s, now %s", before, now)
			e := history.Event{What: unplanned.name, Loses: true, Begin: history.After(history.Now(), -stale)}
			bounded, cancel := context.WithTimeout(ctx, faultTimeout)
			err := l.w.top.Await(bounded)
			cancel()
			if err != nil && ctx.Err() == nil {
				l.w.failed("nemesis: after an unplanned failover the servers did not recover: %v", err)
			}
			e.End = history.Now()
			l.seen = append(l.seen, e)
			before = ""
		default:
			before = now
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// masters returns the names of the masters, or "" if they are unclear.
func (l *masterWatcher) masters(ctx context.Context) string {
	masters, err := l.w.top.Masters(ctx)
	if err != nil {
		return ""
	}
	names := make([]string, len(masters))
	for i, m := range masters {
		names[i] = m.Name()
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// close stops watching and returns the recorded events.
func (l *masterWatcher) close() []history.Event {
	l.stop()
	l.wg.Wait()
	return l.seen
}
