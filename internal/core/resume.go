package core

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// LockHandle waits until no other call of this client is at a handle, also behind
// a caller who left: meanwhile it looks as if somebody had taken it up for good.
// free ends that, and must be called.
func (s *Services) LockHandle(ctx context.Context, what, name, text string) (free func(), err error) {
	mine, timeout := make(chan struct{}), time.After(s.CommandTimeout)
	for {
		other, taken := s.handles.LoadOrStore(text, mine)
		if !taken {
			return func() {
				s.handles.Delete(text)
				close(mine)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, s.CanceledError(ctx, what, name, nil)
		case <-s.Tasks.Done():
			return nil, s.CanceledError(ctx, what, name, nil)
		case <-timeout:
			return nil, fmt.Errorf("%w: %s %s: an earlier call with this handle has no reply yet", errs.ErrUnavailable, what, errs.Quote(name))
		}
	}
}
