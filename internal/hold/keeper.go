package hold

import (
	"context"
	"fmt"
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
	all := make([]Keeper, 0, len(k.byKind))
	for _, keeper := range k.byKind {
		all = append(all, keeper)
	}
	return all
}

// drain has every keeper give back what it keeps, and waits until no request is
// in flight, for as long as within at most.
func (k *keepers) drain(ctx context.Context, within time.Duration) (failed []error) {
	for _, keeper := range k.all() {
		if err := keeper.Drain(ctx); err != nil {
			failed = append(failed, err)
		}
	}
	if !k.settle(ctx, within) {
		failed = append(failed, fmt.Errorf("%w: a request has no answer yet, or a leader still works: what it holds is left to its lease", errs.ErrUncertain))
	}
	return failed
}

// settle waits until no request is in flight, and reports whether that is so.
func (k *keepers) settle(ctx context.Context, within time.Duration) bool {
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
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case <-idle:
		return true
	case <-ctx.Done():
	case <-timer.C:
	}
	return false
}

func (k *keepers) abandon() {
	for _, keeper := range k.all() {
		keeper.Abandon()
	}
}
