package result

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/eviction"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/object"
)

// A server that evicts drops old results first, and their work would run again. A policy alone is no reason to refuse work, because
// many services have such a policy and plenty of room. So new work is refused once the server has evicted something.
// If the server hides its policy, new work is refused while its count of evictions rises; see eviction.Trend.

const (
	// evictingInterval is the least time between two readings of a server that may evict.
	evictingInterval = time.Second
	// safeInterval is that time for other servers, whose policy may change.
	safeInterval = time.Minute
)

// readingBackoff spaces the readings that fail, because a proxy may close the connection at each.
var readingBackoff = task.Backoff{First: evictingInterval, Max: safeInterval}

// evictions is what a client knows about the evictions of its servers. The zero value is ready to use.
type evictions struct {
	mu       sync.Mutex
	byServer map[string]*reading // by script.Server.NodeAddr
}

// reading is the latest of one server. evictions.mu guards it.
type reading struct {
	status  eviction.Status
	trend   eviction.Trend
	dueAt   time.Time // of the next
	backoff time.Duration
	done    chan struct{} // closed when the latest has ended; nil before the first
}

// read reads the status of the lock's server in the background, if that is due. It overlaps the call's other commands.
func (e *evictions) read(lock *object.Object) *reading {
	svc, now := lock.Svc, time.Now()
	addr := svc.Runner.Server(lock.RedisKey()).NodeAddr()
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.byServer[addr]
	if r == nil {
		if e.byServer == nil {
			e.byServer = make(map[string]*reading)
		}
		r = &reading{}
		e.byServer[addr] = r
	}
	if now.Before(r.dueAt) || r.done != nil && !task.IsClosed(r.done) {
		return r
	}
	done := make(chan struct{})
	r.done = done
	needsRunID := r.status.HidesPolicy()
	isStarted := svc.Tasks.Go(func() {
		defer close(done)
		info, err := readInfo(lock, needsRunID)
		if status := e.record(r, now, info, err); status.MayEvict {
			svc.Notify.Log.WarnContext(repeat.Once(""), "holdfast: Redis may evict idempotent results; once it has evicted any key, new work is refused",
				"policy", status.Policy, "advice", "set maxmemory-policy to noeviction, or use a dedicated Redis")
		}
	})
	if !isStarted {
		close(done)
	}
	return r
}

// readInfo returns the sections of INFO that eviction.Parse needs. Only a server that hides its policy is asked for its run ID.
func readInfo(lock *object.Object, needsRunID bool) (string, error) {
	svc := lock.Svc
	if !needsRunID {
		info, err := svc.Runner.Info(svc.Tasks.Context(), lock.RedisKey(), "memory", "stats")
		if err != nil || !eviction.Parse(info).HidesPolicy() {
			return info, err
		}
	}
	// The count is read with the run ID, because another connection may reach another node.
	return svc.Runner.Info(svc.Tasks.Context(), lock.RedisKey(), "server", "memory", "stats")
}

// record keeps the outcome of a reading, and returns the status if the server wasn't known to be able to evict. After an error the
// earlier status applies.
func (e *evictions) record(r *reading, sentAt time.Time, info string, err error) (news eviction.Status) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err != nil {
		r.backoff = readingBackoff.After(r.backoff)
		if r.status.Policy != "" || r.status.HasCount { // it has answered before, so this is an outage
			r.backoff = evictingInterval
		}
		r.dueAt = sentAt.Add(r.backoff)
		return news
	}
	before := r.status
	r.status, r.backoff, r.dueAt = eviction.Parse(info), 0, sentAt.Add(safeInterval)
	r.trend.Observe(r.status, sentAt)
	if r.status.MayEvict || r.status.HasTrend() {
		r.dueAt = sentAt.Add(evictingInterval)
	}
	if before.MayEvict {
		return news
	}
	return r.status
}

// check returns ErrEvicts if the server of r evicts. It blocks until a reading that is in flight has ended, or ctx has.
func (e *evictions) check(ctx context.Context, lock *object.Object, r *reading) error {
	e.mu.Lock()
	done := r.done
	e.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
		return errs.Failed("run", lock.Name(), script.ContextError(ctx), false)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	var evidence string
	switch {
	case r.status.Evicts():
		evidence = fmt.Sprintf("Redis has evicted %d keys under the policy %s", r.status.Evicted, r.status.Policy)
	case r.status.Policy == "" && r.trend.IsRising(time.Now()):
		evidence = "Redis doesn't report its policy, and its count of evicted keys has risen in the last ten minutes"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s was not run, because its earlier result may have been evicted: %s; "+
		"set maxmemory-policy to noeviction, use a dedicated Redis, or accept duplicates with WithoutEvictionCheck",
		errs.ErrEvicts, errs.Quote(lock.Name()), evidence)
}
