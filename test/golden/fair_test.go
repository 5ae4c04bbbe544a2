package golden

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

func fairLock(s *stage) {
	l := s.client.FairLock("n")
	s.lock(l, 1)
	s.Look("lock")

	first := s.waiter(s.as(62), l)
	s.queued(1)
	s.Look("first waiter, no limit")
	second := s.waiter(s.as(63), l, holdfast.Wait(20*time.Second), holdfast.Lease(9*time.Second))
	s.queued(2)
	s.Look("second waiter, tryLock(20 s, lease 9 s)")
	ctx, giveUp := context.WithCancel(s.as(64))
	defer giveUp()
	third := s.waiter(ctx, l, holdfast.Wait(time.Second+padding))
	s.queued(3)
	s.Look("third waiter, tryLock(1 s)")
	giveUp()
	s.Answer("w3 got %v", redistest.Receive(s, third, "the third waiter gives up"))
	s.queued(2)
	s.Look("third gave up")

	s.ok(l.Unlock(s.as(1)))
	redistest.Receive(s, first, "the first waiter gets the lock")
	s.Look("unlock: first waiter has it")
	s.ok(l.Unlock(s.as(62)))
	s.Answer("w2 got %v", redistest.Receive(s, second, "the second waiter gets the lock"))
	s.Look("second has it")
	s.ok(l.Unlock(s.as(63)))
	s.Look("all done")
}

// waiter acquires l on a new goroutine, and reports whether it succeeded.
func (s *stage) waiter(ctx context.Context, l rlock.Locker, opts ...rlock.Option) <-chan bool {
	got := make(chan bool, 1)
	go func() {
		_, err := l.Lock(ctx, opts...)
		if err != nil && !errors.Is(err, context.Canceled) {
			s.Errorf("waiter: %v", err)
		}
		got <- err == nil
	}()
	return got
}

// queued waits until n waiters are queued.
func (s *stage) queued(n int64) {
	s.Helper()
	redistest.Eventually(s, func() bool {
		have, err := s.Redis.LLen(s.Context(), "redisson_lock_queue:{n}").Result()
		return err == nil && have == n
	}, "%d stand in line", n)
}
