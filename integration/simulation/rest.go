package simulation

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/rlock"
)

// checkFinalState checks the state after all clients have finished: whether a new client can acquire, and which keys remain.
func (w *world) checkFinalState() error {
	c, err := w.newClient(history.Judge)
	if err != nil {
		return err
	}
	wrong := []error{w.checkQueuesExpireSoon()}
	for i := range w.kind.names {
		wrong = append(wrong, w.available(c, w.name(i)))
	}
	if err := c.shutdown(); err != nil {
		wrong = append(wrong, fmt.Errorf("the last client: %w", err))
	}
	time.Sleep(48 * time.Hour) // longer than any TTL
	db := w.server.DB()
	for _, key := range db.Keys() {
		if !w.mayRemain(key) {
			wrong = append(wrong, fmt.Errorf("key %s is left, time to live %v", key, db.TTL(key)))
		}
	}
	return errors.Join(wrong...)
}

// queueLifetime is how long a queue of clients may outlive its last client: a few poll intervals.
const queueLifetime = 6 * pollInterval

// checkQueuesExpireSoon checks the queues that the clients have left. Damage sets an expiry of its own.
func (w *world) checkQueuesExpireSoon() error {
	w.mu.Lock()
	damaged, longest := w.damaged, queueLifetime+w.back
	w.mu.Unlock()
	if damaged {
		longest += damageLifetime
	}
	var wrong []error
	db := w.server.DB()
	for i := range w.kind.names {
		q := w.queue(i)
		for _, key := range []string{q.order, q.tickets} {
			if ttl := db.TTL(key); db.Exists(key) && (ttl <= 0 || ttl > longest) {
				wrong = append(wrong, fmt.Errorf("key %s outlives its clients, time to live %v", key, ttl))
			}
		}
	}
	return errors.Join(wrong...)
}

// available acquires a lock, or counts permits, one last time.
func (w *world) available(c *client, name string) error {
	// Setting the server's clock back lengthens a minimum hold time by the same amount.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var l rlock.Locker
	look := c.Semaphore(name).Available
	switch w.kind.is {
	case history.Latch, history.Limiter:
		return nil
	case history.Semaphore:
	case history.Expirable:
		time.Sleep(2 * w.lease) // permits leaked in transit return when their leases expire
		look = c.ExpirableSemaphore(name).Available
	case history.RW:
		l = c.RWLock(name).Write()
	case history.Fair:
		l = c.FairLock(name)
	default:
		l = c.Lock(name)
	}
	if l != nil {
		h, err := l.Lock(ctx)
		if err != nil {
			return fmt.Errorf("%s can no longer be acquired: %w", name, err)
		}
		return h.Unlock(ctx)
	}
	id := w.record.begin(history.Op{Kind: w.kind.is, Name: name, Call: history.Available})
	n, err := look(ctx)
	w.record.end(id, history.Result{Outcome: outcome(err), Value: n})
	return err
}

// mayRemain reports whether a key may remain without clients: configured numbers and fencing tokens.
func (w *world) mayRemain(key string) bool {
	switch w.kind.is {
	case history.Semaphore, history.Latch:
		return key == w.name(0)
	case history.Expirable: // expired permits remain until the next command
		return key == w.name(0) || key == "{"+w.name(0)+"}:timeout"
	case history.Limiter:
		return key == w.name(0) || strings.HasPrefix(key, "{"+w.name(0)+"}:")
	case history.Fenced:
		return key == "redisson_lock_token:{"+w.name(0)+"}"
	}
	return false
}
