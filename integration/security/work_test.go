package security

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

// handOver has b wait until ready is true, and then has a release. It returns the errors of both.
func (p *pair) handOver(ctx context.Context, ready func() bool, take func(context.Context) error, give func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	p.t.Cleanup(cancel) // not before, because it ends the context of b's hold
	done := make(chan error, 1)
	go func() { done <- take(ctx) }()
	redistest.Eventually(p.t, func() bool { return len(done) > 0 || ready() }, "the handoff can begin")
	if len(done) > 0 {
		return cmp.Or(<-done, errors.New("it acquired alongside the holder"))
	}
	err := give()
	if err != nil {
		cancel()
	}
	return errors.Join(err, <-done)
}

// renewed returns a condition: n more renewals have succeeded or failed.
func (p *pair) renewed(n int64) func() bool {
	n += p.renewals.Load()
	return func() bool { return p.renewals.Load() >= n }
}

// listens returns a condition: a waiter has subscribed for the name, or isn't allowed to.
func (p *pair) listens(name string) func() bool {
	rdb := redistest.For(p.t).Client(p.t)
	return func() bool {
		channels, err := rdb.PubSubChannels(p.t.Context(), "*{"+p.prefix+name+"}*").Result()
		return err == nil && len(channels) > 0 || strings.Contains(p.log.String(), "SUBSCRIBE was refused")
	}
}

// lock exercises every method of a Locker.
func (p *pair) lock(ctx context.Context, of func(*holdfast.Client) rlock.Locker) error {
	l, other := of(p.a), of(p.b)
	h, err := l.Lock(ctx)
	if err != nil {
		return step("lock", err)
	}
	_, err1 := l.IsLocked(ctx)
	_, err2 := l.IsHeld(h.Context())
	_, err3 := l.HoldCount(h.Context())
	_, err4 := l.TTL(ctx)
	inner, err := l.TryLock(h.Context())
	if err = errors.Join(err1, err2, err3, err4, err); err != nil {
		return errors.Join(step("query and re-enter", err), h.Unlock(ctx))
	}
	if err := inner.Unlock(ctx); err != nil {
		return step("unlock once", err)
	}
	if _, err := other.TryLock(ctx); !errors.Is(err, holdfast.ErrNotAcquired) {
		return step("try", err)
	}
	_, err = other.TryLock(ctx, rlock.Wait(20*time.Millisecond))
	if !errors.Is(err, holdfast.ErrNotAcquired) && !errors.Is(err, holdfast.ErrUnavailable) { // the wait may end before a reply
		return step("try for a while", err)
	}
	var there *rlock.Hold
	err = p.handOver(ctx, p.renewed(1), func(ctx context.Context) (err error) { there, err = other.Lock(ctx); return err }, func() error {
		if err := context.Cause(h.Context()); err != nil {
			return err
		}
		return h.Unlock(ctx)
	})
	if err != nil {
		return step("wait", err)
	}
	if err := there.Unlock(ctx); err != nil {
		return step("unlock", err)
	}

	h, err = l.Lock(ctx, rlock.Lease(redistest.Never))
	if err != nil {
		return step("lock with a lease", err)
	}
	if err := h.Extend(ctx, 2*redistest.Never); err != nil {
		return step("extend", err)
	}
	handle, err := h.Detach()
	if err == nil {
		h, err = p.b.Resume(ctx, handle, rlock.Lease(redistest.Never))
	}
	if err != nil {
		return step("pass on", err)
	}
	if _, err := l.ForceUnlock(ctx); err != nil {
		return step("force", err)
	}
	if err := h.Unlock(ctx); !errors.Is(err, holdfast.ErrNotHeld) {
		return step("unlock after a force", err)
	}
	return p.cohort(ctx, l, other)
}

// election has one client lead until a renewal, followed by the waiting one.
func (p *pair) election(ctx context.Context) error {
	over := errors.New("the term has ended")
	leads := make(chan struct{})
	run := func(c *holdfast.Client, lead func(context.Context, relection.Term) error) error {
		if err := c.Election("n").Run(ctx, lead); !errors.Is(err, over) {
			return step("run", err)
		}
		return nil
	}
	next := make(chan error, 1)
	startRival := sync.OnceFunc(func() { // after a stall, there can be a second term
		close(leads)
		go func() { next <- run(p.b, func(context.Context, relection.Term) error { return over }) }()
	})
	err := run(p.a, func(ctx context.Context, t relection.Term) error {
		startRival()
		if err := t.Proclaim(ctx, "here"); err != nil {
			return err
		}
		for l, err := range p.b.Election("n").Watch(ctx) {
			if err != nil {
				return err
			}
			if l.Value == "here" {
				break
			}
		}
		for tick := time.Tick(10 * time.Millisecond); p.renewals.Load() == 0 && ctx.Err() == nil; {
			<-tick // not Eventually, which needs the test's goroutine
		}
		return cmp.Or(context.Cause(ctx), over)
	})
	select {
	case <-leads:
		return errors.Join(err, <-next)
	default: // it never led
		return err
	}
}

// cohort hands a lock off within a client and to another client, with one waiter that cancels.
func (p *pair) cohort(ctx context.Context, l, other rlock.Locker) error {
	h, err := l.Lock(ctx)
	if err != nil {
		return step("lock", err)
	}
	n := 0
	results := make(chan error)
	for _, l := range []rlock.Locker{l, l, other, other} {
		n++
		go func() { results <- l.Do(holdfast.WithOwner(ctx), func(context.Context) error { return nil }) }()
	}
	leaves, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	if _, err := other.Lock(leaves); !errors.Is(err, context.DeadlineExceeded) {
		return step("wait for a moment", err)
	}
	err = h.Unlock(ctx)
	for range n {
		err = errors.Join(err, <-results)
	}
	return step("one after the other", err)
}

func (p *pair) fenced(ctx context.Context) error {
	if err := p.lock(ctx, func(c *holdfast.Client) rlock.Locker { return c.FencedLock("n") }); err != nil {
		return err
	}
	l := p.a.FencedLock("n")
	_, err := l.CurrentToken(ctx)
	if err == nil {
		err = l.RaiseToken(ctx, 1000)
	}
	if err == nil {
		_, err = l.DeleteToken(ctx)
	}
	return step("tokens", err)
}

// queue has waiters of a fair lock die, and others skip them.
func (p *pair) queue(ctx context.Context) error {
	key := p.prefix + "q"
	rdb := redistest.For(p.t).Client(p.t)
	h, err := p.a.FairLock("q").Lock(ctx, rlock.Lease(redistest.Never))
	if err != nil {
		return step("lock", err)
	}
	for i, who := range []string{"dead:1", "dead:2"} {
		score := float64(time.Now().Add(-time.Minute).UnixMilli() + int64(i))
		err := errors.Join(
			rdb.RPush(ctx, "redisson_lock_queue:{"+key+"}", who).Err(),
			rdb.Do(ctx, "zadd", "redisson_lock_timeout:{"+key+"}", score, who).Err(),
		)
		if err != nil {
			return err
		}
	}
	err = p.handOver(ctx, p.listens("q"), func(ctx context.Context) error {
		return p.b.FairLock("q").Do(ctx, func(context.Context) error { return nil })
	}, func() error { return h.Unlock(ctx) })
	return step("pass over the dead", err)
}

// readers runs several readers, of which one re-enters and one dies.
func (p *pair) readers(ctx context.Context) error {
	read := func(c *holdfast.Client) rlock.Locker { return c.RWLock("r").Read() }
	if err := p.readAndWrite(ctx); err != nil {
		return err
	}
	l, w := read(p.a), p.a.RWLock("r").Write()
	first, err := l.Lock(ctx, rlock.Lease(redistest.Never))
	if err != nil {
		return step("read", err)
	}
	second, err := l.Lock(first.Context(), rlock.Lease(2*redistest.Never))
	if err != nil {
		return step("read twice", err)
	}
	brief, err := read(p.b).Lock(ctx, rlock.Lease(time.Millisecond))
	if err != nil {
		return step("read for a moment", err)
	}
	<-brief.Context().Done()
	err = errors.Join(first.Extend(ctx, 3*redistest.Never), first.Unlock(ctx))
	if err != nil {
		return step("out of order", err)
	}
	handle, err := second.Detach()
	if err == nil {
		second, err = p.b.Resume(ctx, handle)
	}
	if err != nil {
		return step("pass a reader on", err)
	}
	if _, err := w.TryLock(second.Context()); !errors.Is(err, holdfast.ErrUpgrade) && !errors.Is(err, holdfast.ErrNotAcquired) {
		return step("upgrade", err)
	}
	_, err1 := l.IsLocked(ctx)
	_, err2 := l.HoldCount(second.Context())
	_, err3 := l.TTL(ctx)
	_, err4 := l.ForceUnlock(ctx)
	return step("query and force", errors.Join(err1, err2, err3, err4))
}

// readAndWrite has readers wait for a writer that downgrades, and a writer wait for readers.
func (p *pair) readAndWrite(ctx context.Context) error {
	rw, other := p.a.RWLock("r"), p.b.RWLock("r")
	h, err := rw.Write().Lock(ctx)
	if err != nil {
		return step("write", err)
	}
	own, err := rw.Read().Lock(h.Context())
	if err != nil {
		return step("read as the writer", err)
	}
	var reads *rlock.Hold
	err = p.handOver(ctx, p.renewed(2), func(ctx context.Context) (err error) { reads, err = other.Read().Lock(ctx); return err },
		func() error { return h.Unlock(ctx) })
	if err != nil {
		return step("wait to read", err)
	}
	rdb := redistest.For(p.t).Client(p.t)
	writerWaits := func() bool { return rdb.Exists(ctx, "{"+p.prefix+"r}:holdfast:writers").Val() == 1 }
	err = p.handOver(ctx, writerWaits, func(ctx context.Context) error {
		return other.Write().Do(ctx, func(ctx context.Context) error {
			// Others come while it writes: their turn is next.
			go func() { _, _ = rw.Read().TryLock(holdfast.WithOwner(ctx), rlock.Wait(moment)) }()
			return nil
		})
	}, func() error {
		if _, err := rw.Read().TryLock(holdfast.WithOwner(ctx)); !errors.Is(err, holdfast.ErrNotAcquired) {
			return step("read past a waiting writer", err)
		}
		return errors.Join(own.Unlock(ctx), reads.Unlock(ctx))
	})
	if err != nil {
		return step("wait to write", err)
	}
	h, err = rw.Write().Lock(ctx)
	if err != nil {
		return step("write again", err)
	}
	leaves, cancel := context.WithTimeout(ctx, moment)
	defer cancel()
	if _, err := other.Write().Lock(leaves); !errors.Is(err, context.DeadlineExceeded) {
		return step("wait to write for a moment", err)
	}
	leaves, cancel = context.WithTimeout(ctx, moment)
	defer cancel()
	if _, err := other.Read().Lock(leaves); !errors.Is(err, context.DeadlineExceeded) {
		return step("wait to read for a moment", err)
	}
	return step("done with writing", h.Unlock(ctx))
}

func (p *pair) semaphore(ctx context.Context) error {
	s, other := p.a.Semaphore("s"), p.b.Semaphore("s")
	_, err1 := s.TrySetPermitsFor(ctx, 3, time.Hour)
	_, err2 := s.Expire(ctx, 2*time.Hour)
	if err := errors.Join(err1, err2, s.AddPermits(ctx, -1), s.Acquire(ctx, 2)); err != nil {
		return step("set and take", err)
	}
	if err := other.TryAcquire(ctx, 1); !errors.Is(err, holdfast.ErrNotAcquired) {
		return step("try", err)
	}
	err := p.handOver(ctx, p.listens("s"), func(ctx context.Context) error { return other.Acquire(ctx, 1) }, func() error { return s.Release(ctx, 1) })
	if err != nil {
		return step("wait", err)
	}
	leaves, cancel := context.WithTimeout(ctx, 30*time.Millisecond)
	defer cancel()
	if err := other.Acquire(leaves, 1); !errors.Is(err, context.DeadlineExceeded) {
		return step("wait for a moment", err)
	}
	_, err1 = s.ReleaseIfExists(ctx, 1)
	_, err2 = s.Available(ctx)
	_, err3 := s.Drain(ctx)
	_, err4 := s.Exists(ctx)
	_, err5 := s.Delete(ctx)
	return step("query and remove", errors.Join(err1, err2, err3, err4, err5))
}

func (p *pair) expirable(ctx context.Context) error {
	e, other := p.a.ExpirableSemaphore("e"), p.b.ExpirableSemaphore("e")
	_, err1 := e.TrySetPermits(ctx, 1)
	if err := errors.Join(err1, e.AddPermits(ctx, 1)); err != nil {
		return step("set", err)
	}
	if _, err := e.Expire(ctx, time.Hour); err != nil {
		return step("expire", err)
	}
	brief, err := other.Acquire(ctx, rlock.Lease(20*time.Millisecond))
	if err != nil {
		return step("take for a moment", err)
	}
	<-brief.Context().Done()
	var mine []string
	permits, err := e.AcquireN(ctx, 2) // when the other has come back
	if err != nil {
		return step("take two", err)
	}
	for _, q := range permits {
		mine = append(mine, q.ID())
	}
	err = p.handOver(ctx, p.renewed(1), func(ctx context.Context) error {
		q, err := other.Acquire(ctx)
		if err == nil {
			err = q.Release(ctx)
		}
		return err
	}, func() error {
		return errors.Join(context.Cause(permits[0].Context()), e.Extend(ctx, mine[0], time.Minute), e.Release(ctx, mine[0]))
	})
	if err != nil {
		return step("wait", err)
	}
	_, err1 = e.LeaseOf(ctx, mine[1])
	handle, err2 := permits[1].Detach()
	if err := errors.Join(err1, err2); err != nil {
		return step("query a lease", err)
	}
	again, err := other.Resume(ctx, handle)
	if err != nil {
		return step("pass on", err)
	}
	_, err1 = e.TryRelease(ctx, again.ID())
	_, err2 = e.Available(ctx)
	_, err3 := e.Permits(ctx)
	_, err4 := e.Acquired(ctx)
	err5 := e.SetPermits(ctx, 5)
	_, err6 := e.Exists(ctx)
	_, err7 := e.Delete(ctx)
	return step("query and remove", errors.Join(err1, err2, err3, err4, err5, err6, err7))
}

func (p *pair) latch(ctx context.Context) error {
	l, other := p.a.Latch("l"), p.b.Latch("l")
	_, err := l.TrySetCount(ctx, 2)
	if err = errors.Join(err, l.CountDown(ctx)); err != nil {
		return step("set and count", err)
	}
	if err := p.handOver(ctx, p.listens("l"), other.Await, func() error { return l.CountDown(ctx) }); err != nil {
		return step("wait", err)
	}
	_, err1 := l.TrySetCount(ctx, 1)
	_, err2 := l.Count(ctx)
	if err := errors.Join(err1, err2); err != nil {
		return step("set again", err)
	}
	return step("delete", p.handOver(ctx, p.listens("l"), other.Await, func() error { _, err := l.Delete(ctx); return err }))
}

func (p *pair) limiter(ctx context.Context) error {
	for _, kind := range []rlimiter.Kind{rlimiter.Overall, rlimiter.PerClient} {
		l := p.a.RateLimiter(fmt.Sprint("r", kind))
		_, err := l.TrySetRate(ctx, kind, 2, moment, rlimiter.KeepAlive(time.Hour))
		if err != nil {
			return step("set", err)
		}
		for range 3 { // the third waits for the first to leave the window
			if err := l.Acquire(ctx, 1); err != nil {
				return step("take", err)
			}
		}
		if err := l.SetRate(ctx, kind, 5, time.Hour); err != nil {
			return step("set again", err)
		}
		err = errors.Join(l.Acquire(ctx, 3), l.Release(ctx, 2), l.UpdateRate(ctx, kind, 4, time.Hour))
		value := "{" + p.prefix + l.Name() + "}:value"
		if kind == rlimiter.PerClient {
			value += ":" + p.a.ID()
		}
		err = errors.Join(err, redistest.For(p.t).Client(p.t).Set(ctx, value, 1000, 0).Err()) // as Redisson may leave it
		_, err0 := l.Allow(ctx, 1)
		_, err1 := l.Config(ctx)
		_, err2 := l.Available(ctx)
		_, err3 := l.Exists(ctx)
		_, err4 := l.Expire(ctx, time.Hour)
		_, err5 := l.Delete(ctx)
		if err := errors.Join(err, err0, err1, err2, err3, err4, err5); err != nil {
			return step("release, query and remove", err)
		}
	}
	l := p.a.RateLimiter("left")
	if err := l.SetRate(ctx, rlimiter.Overall, 1000, time.Hour); err != nil {
		return step("set", err)
	}
	for i := range 200 { // some are canceled between the grant and its reply
		leaves, cancel := context.WithTimeout(ctx, time.Duration(i)*5*time.Microsecond)
		_ = l.Acquire(leaves, 1) // granted or not
		cancel()
	}
	_, err := l.Delete(ctx)
	return step("delete", err)
}

func (p *pair) quota(ctx context.Context) error {
	limits := []rquota.Limit{rquota.Rate("rate", 10, moment), rquota.Window("day", 1000, 24*time.Hour)}
	q := p.a.Quota("q", limits...)
	if _, err := q.Allow(ctx, rquota.Cost("rate", 10)); err != nil {
		return step("allow", err)
	}
	if err := q.Pause(ctx, moment); err != nil {
		return step("pause", err)
	}
	addr := redistest.For(p.t).Addr()
	proxy := faultproxy.New(p.t, addr)
	other := open(p.t, strings.Replace(p.url, addr, proxy.Addr(), 1), holdfast.WithPrefix(p.prefix), holdfast.WithoutReports())
	grant, err := other.Quota("q", limits...).Acquire(ctx, rquota.Cost("rate", 5))
	if err != nil {
		return step("wait", err)
	}
	if err := grant.Settle(ctx, rquota.Cost("rate", 6)); err != nil {
		return step("settle", err)
	}
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.CloseAfterForward})
	if err := grant.Settle(ctx, rquota.Cost("rate", 1)); err != nil {
		return step("settle with a lost reply", err)
	}
	if _, err := q.Usage(ctx); err != nil {
		return step("usage", err)
	}
	return step("reset", q.Reset(ctx))
}

// inspect inspects everything that the server's default user has set up.
func (p *pair) inspect(ctx context.Context) error {
	all, err := holdfast.Open(redistest.For(p.t).URL(), clienttest.Options(holdfast.WithPrefix(p.prefix))...)
	if err != nil {
		return err
	}
	defer all.Close()
	for _, l := range []rlock.Locker{all.Lock("lock"), all.FairLock("fair"), all.FencedLock("fenced"), all.RWLock("read").Read(), all.RWLock("write").Write()} {
		if _, err := l.Lock(ctx); err != nil {
			return err
		}
	}
	other := open(p.t, redistest.For(p.t).URL(), holdfast.WithPrefix(p.prefix)) // a client doesn't queue behind itself
	waiting, stop := context.WithCancel(ctx)
	ended := make(chan struct{}, 3)
	for _, l := range []rlock.Locker{all.FairLock("fair"), other.RWLock("read").Write(), all.RWLock("write").Read()} {
		go func() {
			_, _ = l.Lock(holdfast.WithOwner(waiting)) // it ends with the exercise
			ended <- struct{}{}
		}()
	}
	defer func() {
		stop()
		for range 3 {
			<-ended
		}
	}()
	_, err1 := all.Semaphore("semaphore").TrySetPermits(ctx, 1)
	_, err2 := all.ExpirableSemaphore("expirable").TrySetPermits(ctx, 1)
	_, err3 := all.ExpirableSemaphore("expirable").Acquire(ctx)
	_, err4 := all.Latch("latch").TrySetCount(ctx, 1)
	_, err5 := all.RateLimiter("limiter").TrySetRate(ctx, rlimiter.Overall, 1, time.Hour)
	_, err6 := all.Quota("quota", rquota.Rate("hour", 1, time.Hour)).Allow(ctx)
	if err := errors.Join(err1, err2, err3, err4, err5, err6, all.RateLimiter("limiter").Acquire(ctx, 1)); err != nil {
		return err
	}
	rdb := redistest.For(p.t).Client(p.t)
	redistest.Eventually(p.t, func() bool {
		n, err := rdb.Exists(ctx, "redisson_lock_queue:{"+p.prefix+"fair}", "{"+p.prefix+"read}:holdfast:writers", "{"+p.prefix+"write}:holdfast:readers").Result()
		return err == nil && n == 3
	}, "the waiters are queued")

	redistest.Eventually(p.t, func() bool { // Inspect would load the script that the user is to load
		return rdb.ZCard(ctx, p.prefix+"read:holdfast:{"+p.prefix+"read}:queue").Val() == 1
	}, "the writer's client is queued")

	seen := 0
	for info, err := range p.a.Locks(ctx, "*") {
		if err != nil {
			return step("list", err)
		}
		if _, err := p.a.Inspect(ctx, info.Name); err != nil {
			return step("inspect", err)
		}
		if info.Name == "read" && info.QueuedClients != 1 {
			return fmt.Errorf("saw %d queued clients of 1", info.QueuedClients)
		}
		seen++
	}
	if seen != 10 {
		return fmt.Errorf("saw %d names of 10", seen)
	}
	return nil
}
