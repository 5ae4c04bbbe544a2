package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
)

// Conserve records the available permits of every semaphore in a history, after all its processes have exited. All
// permits must be back, except those that killed processes held. Expirable permits return even then, and Conserve
// waits up to twice the processes' lease for them. It acts as the judge process, whose file w writes.
func Conserve(ctx context.Context, c Config, h *history.History, w *history.Writer) (err error) {
	c.Process, c.Goroutines, c.History = history.Judge, 1, "none"
	if c, err = c.complete(); err != nil {
		return err
	}
	rdb, err := dial(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rdb.Close()) }()
	client, err := holdfast.New(rdb)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()

	done := make(map[string]bool)
	until := time.Now().Add(2*c.Lease + 5*time.Second)
	for _, op := range h.Ops {
		if done[op.Name] || op.Kind != history.Semaphore && op.Kind != history.Expirable {
			continue
		}
		done[op.Name] = true
		look := history.Op{Kind: op.Kind, Name: op.Name, Call: history.Available}
		var n int64
		for {
			id := w.Begin(look)
			if op.Kind == history.Semaphore {
				n, err = client.Semaphore(op.Name).Available(ctx)
			} else {
				n, err = client.ExpirableSemaphore(op.Name).Available(ctx)
			}
			if err != nil {
				w.End(id, history.Result{Outcome: history.Unknown, Error: err.Error()})
				return fmt.Errorf("worker: scan %s: %w", op.Name, err)
			}
			if op.Kind == history.Semaphore || n == Permits || time.Now().After(until) {
				w.End(id, history.Result{Outcome: history.Done, Value: n})
				break
			}
			// A killed process holds some until their lease expires.
			w.End(id, history.Result{Outcome: history.Refused, Value: n})
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}
