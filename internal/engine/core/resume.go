package core

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// LockHandle blocks until no other call of this client is resuming handle. That includes the background cleanup
// of a canceled call, during which the handle looks used up. It fails if ctx is canceled, the client is closed
// or the command timeout passes. On success the caller must call unlock.
func (s *Services) LockHandle(ctx context.Context, op, name, handle string) (unlock func(), err error) {
	done, timeout := make(chan struct{}), time.After(s.CommandTimeout)
	for {
		other, busy := s.handles.LoadOrStore(handle, done)
		if !busy {
			return func() {
				s.handles.Delete(handle)
				close(done)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, s.CanceledError(ctx, op, name, nil)
		case <-s.Tasks.Done():
			return nil, s.CanceledError(ctx, op, name, nil)
		case <-timeout:
			return nil, fmt.Errorf("%w: %s %s: an earlier call with this handle has no reply yet",
				errs.ErrUnavailable, op, errs.Quote(name))
		}
	}
}
