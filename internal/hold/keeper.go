package hold

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Keeper keeps holds of one kind: those of locks, or permits.
// There is one per client and kind.
type Keeper interface {
	// Drain takes no new ones, releases all that there are, and answers what
	// could not be released.
	Drain(ctx context.Context) error
	// Abandon takes no new ones, and ends all here with ErrClosed; in Redis
	// they are left to expire.
	Abandon()
}

// DrainedAtOnce is how many names are released side by side at the end of a client. Where a server is silent
// each of them takes the command timeout.
const DrainedAtOnce = 1000

// keepers are the keepers of a client by kind, and its requests that must not be
// cut off by a shutdown.
type keepers struct {
	mu     sync.Mutex
	byKind map[string]Keeper
	// pending counts the requests in flight; idle is closed when there are none
	// any more, nil if nobody waits for that.
	pending int
	idle    chan struct{}
}

// Keeper returns the client's keeper of a kind, made by first at the first call.
func (s *Services) Keeper(kind string, first func() Keeper) Keeper {
	k := &s.keepers
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byKind[kind] == nil {
		if k.byKind == nil {
			k.byKind = make(map[string]Keeper)
		}
		k.byKind[kind] = first()
	}
	return k.byKind[kind]
}

// Begin notes a request that Shutdown should wait for, until End.
func (s *Services) Begin() {
	k := &s.keepers
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending++
}

// End is the counterpart of Begin.
func (s *Services) End() {
	k := &s.keepers
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending--
	if k.pending == 0 && k.idle != nil {
		close(k.idle)
		k.idle = nil
	}
}

func (k *keepers) all() []Keeper {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.byKind))
}

// Drain takes no new holds, and returns when all present ones are released and what was
// being acquired is undone, or when ctx ends.
func (s *Services) Drain(ctx context.Context) error {
	var failed []error
	for _, keeper := range s.keepers.all() {
		failed = append(failed, keeper.Drain(ctx))
	}
	if !s.Settle(ctx, s.Patience) {
		failed = append(failed, fmt.Errorf("%w: a request has no answer yet, or a leader still works: what it holds is left to its lease", errs.ErrUncertain))
	}
	return errors.Join(failed...)
}

// Settle waits until no request is in flight, and reports whether that is so.
func (s *Services) Settle(ctx context.Context, within time.Duration) bool {
	k := &s.keepers
	k.mu.Lock()
	if k.pending == 0 {
		k.mu.Unlock()
		return true
	}
	if k.idle == nil {
		k.idle = make(chan struct{})
	}
	idle := k.idle
	k.mu.Unlock()
	select {
	case <-idle:
		return true
	case <-ctx.Done():
	case <-time.After(within):
	}
	return false
}

// Abandon ends all holds here; in Redis they are left to expire.
func (s *Services) Abandon() {
	for _, keeper := range s.keepers.all() {
		keeper.Abandon()
	}
}
