package primitives

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

var shutdownSeeds = flag.Uint64("shutdown-seeds", sized[uint64](150, 10), "number of random histories of Shutdown")

// A seed fixes the work and the moments, but not the order of goroutines, so replay a failure with -count.
// The test is serial because it lists the goroutines of the process.
func TestShutdownAtARandomMoment(t *testing.T) {
	for seed := range *shutdownSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			playSeriallyOn(t, 3, func(s scene) {
				d := &deploy{scene: s, start: time.Now(), charges: make(map[string]int)}
				d.play(rand.New(rand.NewPCG(seed, 0)))
			})
		})
	}
}

const (
	// deployPermits is the size of both semaphores.
	deployPermits = 2
	// shutdownLateness is how long after the end of its context Shutdown may return.
	shutdownLateness = 200 * time.Millisecond
)

// deploy is one history: a process shuts down while a rival works on the same names.
type deploy struct {
	scene
	start time.Time

	mu      sync.Mutex
	events  []string
	inside  []*occupant
	charges map[string]int // the successes of each Idempotent
	// patientUntil is the earliest time at which step 2 may give up. It is zero before Shutdown.
	patientUntil time.Time
	lateReleases int64 // of plain permits, which may leak
}

// occupant is work under a hold or permit.
type occupant struct {
	who string
	use usage
}

// usage is what an occupant takes of a name.
type usage struct {
	name string
	// share is the number of such occupants that fit. It is 0 for any number.
	share int
}

// worker is a goroutine's place in nested work.
type worker struct {
	*deploy
	who     string
	p       process
	isRival bool
	r       *rand.Rand
	depth   int
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }

func (d *deploy) note(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, fmt.Sprintf("%12v ", time.Since(d.start))+fmt.Sprintf(format, args...))
}

func (d *deploy) play(r *rand.Rand) {
	defer func() {
		if d.Failed() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.Log("\n" + strings.Join(d.events[max(0, len(d.events)-150):], "\n"))
		}
	}()
	roundTrip := oneOf(r, bubble.RoundTrip, bubble.RoundTrip, 20*time.Millisecond)
	app, rival := process(d.Process(roundTrip)), process(d.Process(bubble.RoundTrip))
	require.True(d, must(rival[0].Semaphore("counter").TrySetPermits(d.Ctx, deployPermits)))
	require.True(d, must(rival[0].Latch("latch").TrySetCount(d.Ctx, 3)))

	// A few primitives for each history make contention likely.
	chosen := r.Perm(len(deploySteps))[:2+r.IntN(6)]
	slices.Sort(chosen)
	rivalCtx, stopRival := context.WithCancel(d.Ctx)
	defer stopRival()
	stopped := make(chan struct{})
	var appWork, rivalWork sync.WaitGroup
	for i := range 1 + r.IntN(5) {
		w := worker{deploy: d, who: fmt.Sprint("app", i), p: app, r: rand.New(rand.NewPCG(r.Uint64(), 0))}
		appWork.Go(func() { w.repeat(d.Ctx, chosen, stopped) })
	}
	for i := range 3 {
		w := worker{deploy: d, who: fmt.Sprint("rival", i), p: rival, isRival: true, r: rand.New(rand.NewPCG(r.Uint64(), 0))}
		rivalWork.Go(func() { w.repeat(rivalCtx, chosen, rivalCtx.Done()) })
	}

	time.Sleep(upTo(r, oneOf(r, 100*time.Millisecond, time.Second, 3*time.Second)))
	isClean := d.stop(r, app)
	close(stopped)
	if isClean {
		stopRival() // at once, or a leaked key would expire before the check
	} else {
		d.await(&appWork, "the work of the closed process")
		stopRival()
	}
	d.await(&rivalWork, "the rival's work")
	for _, err := range rival.shutDown(context.WithoutCancel(d.Ctx)) {
		assert.NoError(d, err, "the rival's Shutdown")
	}
	if isClean {
		d.checkKeys()
	}
	d.await(&appWork, "the work of the closed process")
	if isClean {
		d.checkCounts()
	} else {
		time.Sleep(lease) // commands in flight, and a creation whose caller has left, may outlast Close
	}
	d.checkGoroutines()
}

func (d *deploy) await(work *sync.WaitGroup, what string) {
	select {
	case <-asyncErr(func() error { work.Wait(); return nil }):
	case <-time.After(lease):
		d.Errorf("%s hangs", what)
	}
}

// stop shuts p down, sometimes with a second call that overtakes the first. It reports whether a Shutdown of each client
// has returned nil.
func (d *deploy) stop(r *rand.Rand, p process) (isClean bool) {
	first, overtake := d.planShutdown(r, p), func() bool { return false }
	switch r.IntN(6) {
	case 0:
		overtake = d.planShutdown(r, p)
	case 1:
		overtake = func() bool {
			d.note("Close")
			d.limitPatience(0)
			for _, err := range task.Each(len(p), len(p), func(i int) error { return p[i].Close() }) {
				assert.NoError(d, err)
			}
			return false
		}
	default:
		return first()
	}
	delay, second := upTo(r, oneOf(r, bubble.Moment, time.Second, 4*time.Second)), make(chan bool, 1)
	time.AfterFunc(delay, func() { second <- overtake() })
	isClean = first()
	return <-second || isClean
}

// planShutdown returns a function that shuts p down with a random kind of context, and reports whether all calls returned nil.
func (d *deploy) planShutdown(r *rand.Rand, p process) func() bool {
	const longest = 18 * time.Second // without a deadline
	kind := oneOf(r, "no deadline", "ended", "deadline", "deadline", "canceled")
	after := 1 + upTo(r, oneOf(r, bubble.Moment, time.Second, 8*time.Second, 25*time.Second))
	return func() bool {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		start, limit, patience := time.Now(), longest, commandTimeout
		switch kind {
		case "ended":
			cancel()
		case "deadline":
			ctx, cancel = context.WithTimeout(ctx, after)
			defer cancel()
			limit, patience = after+shutdownLateness, min(patience, after/2)
		case "canceled":
			defer time.AfterFunc(after, cancel).Stop()
			limit, patience = min(longest, after+shutdownLateness), min(patience, after)
		}
		d.limitPatience(patience)
		d.note("Shutdown: %s, %v", kind, after)
		return errors.Join(task.Each(len(p), len(p), func(i int) error {
			err := p[i].Shutdown(ctx)
			d.note("Shutdown of client %d: %v", i, err)
			assert.LessOrEqual(d, time.Since(start), limit, "Shutdown returns late")
			if err == nil {
				d.checkHolders(i, p[i])
			} else {
				assert.ErrorIs(d, err, holdfast.ErrUncertain)
			}
			return err
		})...) == nil
	}
}

func (d *deploy) limitPatience(patience time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if until := time.Now().Add(patience); d.patientUntil.IsZero() || until.Before(d.patientUntil) {
		d.patientUntil = until
	}
}

func (d *deploy) isPatientLocked() bool {
	return d.patientUntil.IsZero() || time.Now().Before(d.patientUntil)
}

// checkHolders checks that no lock on a server has c as a holder.
func (d *deploy) checkHolders(server int, c *holdfast.Client) {
	d.Servers[server].Exclusively(func() {
		db := d.Servers[server].DB()
		for _, key := range db.Keys() {
			if db.Type(key) == "hash" && !strings.Contains(key, "holdfast:") {
				assert.NotContains(d, strings.Join(must(db.HKeys(key)), " "), c.ID(), "Shutdown has returned nil, but holds %s", key)
			}
		}
	})
}

// lastingKeys match the keys that outlast their holders and waiters; see docs/keys.md. A group's hash, and the tickets and limits
// of a queue, stay until they expire.
var lastingKeys = regexp.MustCompile(`^(counter|latch|quota|limiter|\{limiter\}:.*|redisson_lock_token:.*|holdfast:waits)$|` +
	`:holdfast:\{.*\}:(leader|job|result|opened|last:.*|group|queue:(\d+:)?tickets|queue:limits)$`)

func (d *deploy) checkKeys() {
	for i, server := range d.Servers {
		server.Exclusively(func() {
			for _, key := range server.DB().Keys() {
				assert.True(d, lastingKeys.MatchString(key), "Shutdown has returned nil, but server %d has the key %s", i, key)
			}
		})
	}
}

func (d *deploy) checkCounts() {
	free := must(d.Admin.Get(d.Ctx, "counter").Int64())
	d.mu.Lock()
	defer d.mu.Unlock()
	assert.LessOrEqual(d, free, int64(deployPermits), "a permit was released twice")
	assert.GreaterOrEqual(d, free+d.lateReleases, int64(deployPermits), "a permit has leaked")
	for name, n := range d.charges {
		assert.Equal(d, 1, n, "the successes of %s", name)
	}
}

// libraryGoroutine matches the stack of a goroutine that the library has started in a bubble.
var libraryGoroutine = regexp.MustCompile(`(?s)synctest bubble.*created by github.com/holdfast-go/holdfast(\.|/internal/|/r|/pubsub|/watchdog)`)

// checkGoroutines runs while go-redis is still open, because closing it would end a leaked reader.
func (d *deploy) checkGoroutines() {
	synctest.Wait()
	stacks := make([]byte, 1<<20)
	for runtime.Stack(stacks, true) == len(stacks) {
		stacks = make([]byte, 2*len(stacks))
	}
	for stack := range strings.SplitSeq(strings.TrimRight(string(stacks), "\x00"), "\n\n") {
		if libraryGoroutine.MatchString(stack) {
			d.Errorf("a goroutine has leaked:\n%s", stack)
		}
	}
}

// enter records o, and checks that its name has room for it. All work ends within the rest of its lease, so no overlap is excused.
func (d *deploy) enter(o *occupant) {
	d.note("%s enters %v", o.who, o.use)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inside = append(d.inside, o)
	holders := slices.DeleteFunc(slices.Clone(d.inside), func(h *occupant) bool { return h.use.name != o.use.name })
	for _, h := range holders {
		if h.use.share > 0 && len(holders) > h.use.share {
			d.Errorf("overlap at %v: %s enters %s beside %s", time.Since(d.start), o.who, o.use.name, holders[0].who)
			return
		}
	}
}

func (d *deploy) leave(o *occupant) {
	d.note("%s leaves %v", o.who, o.use)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inside = slices.DeleteFunc(d.inside, func(other *occupant) bool { return other == o })
}

func (w worker) repeat(ctx context.Context, steps []int, stop <-chan struct{}) {
	for task.Sleep(upTo(w.r, 300*time.Millisecond), stop) {
		w.check(w.call(ctx, steps))
	}
}

// check fails the test for an error that neither a busy name, a caller nor Shutdown explains.
func (w worker) check(err error) {
	expected := []error{context.Canceled, context.DeadlineExceeded, holdfast.ErrNotAcquired}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isRival && !w.patientUntil.IsZero() {
		expected = append(expected, holdfast.ErrClosed)
	}
	if !w.isRival && !w.isPatientLocked() {
		expected = append(expected, holdfast.ErrUncertain)
	}
	if err != nil && !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		w.Errorf("%s at %v: %v", w.who, time.Since(w.start), err)
	}
}

// call runs one of the steps with a random context. Nested calls use only later steps, so they can't deadlock.
func (w worker) call(ctx context.Context, steps []int) error {
	w.r = rand.New(rand.NewPCG(w.r.Uint64(), 0))
	i, how := w.r.IntN(len(steps)), oneOf(w.r, "plain", "plain", "plain", "owner", "inner owner", "shielded", "deadline", "leaves")
	step, patience := deploySteps[steps[i]], upTo(w.r, oneOf(w.r, bubble.Moment, time.Second))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	switch {
	case how == "owner":
		ctx = holdfast.WithOwner(ctx)
	case how == "inner owner":
		ctx = holdfast.WithInnerOwner(ctx)
	case how == "shielded" && !w.isRival && !step.isEndless:
		ctx = context.WithoutCancel(ctx)
	case how == "deadline":
		ctx, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	case how == "leaves":
		defer time.AfterFunc(patience, cancel).Stop()
	}
	w.note("%s calls %s, %s", w.who, step.name, how)
	// A body can run on another goroutine, and after the call, so each run has its own generator.
	seed := w.r.Uint64()
	err := step.run(ctx, w, func(ctx context.Context, use usage) error {
		inner := w
		inner.r, inner.depth = rand.New(rand.NewPCG(seed, 0)), w.depth+1
		o := &occupant{who: w.who, use: use}
		w.enter(o)
		defer w.leave(o)
		return inner.work(ctx, use, steps[i+1:])
	})
	w.note("%s returns from %s: %v", w.who, step.name, err)
	return err
}

// work pauses before a nested call: it ignores its context, or waits for Done and cleans up. All work that ignores its
// context ends within the rest of a lease.
func (w worker) work(ctx context.Context, use usage, steps []int) error {
	pause := func() {
		switch kind := w.r.IntN(12); {
		case w.isRival:
			time.Sleep(upTo(w.r, 50*time.Millisecond))
		case kind == 0:
			time.Sleep(upTo(w.r, 8*time.Second/time.Duration(w.depth*w.depth)))
		case kind == 1:
			task.Sleep(upTo(w.r, 12*time.Second/time.Duration(w.depth*w.depth)), ctx.Done())
		case kind == 2 && use.name != "named" && use.name != "counter": // those have no context of their own
			<-ctx.Done()
			time.Sleep(upTo(w.r, time.Second))
		default:
			time.Sleep(upTo(w.r, 300*time.Millisecond))
		}
	}
	pause()
	if len(steps) > 0 && w.depth < 3 && w.r.IntN(3) > 0 {
		w.check(w.call(ctx, steps))
		time.Sleep(upTo(w.r, 50*time.Millisecond))
	}
	return ctx.Err()
}

// deployBody is the work under a hold.
type deployBody func(ctx context.Context, use usage) error

// deployStep is a way to use a primitive.
type deployStep struct {
	name string
	// isEndless is set if only the context or Shutdown ends the call.
	isEndless bool
	run       func(ctx context.Context, w worker, body deployBody) error
}

// lockStep uses a lock through Do or Lock, and sometimes re-enters it after the work.
func lockStep(name string, choose func(w worker) (rlock.Locker, usage)) deployStep {
	return deployStep{name: name, run: func(ctx context.Context, w worker, body deployBody) error {
		lock, use := choose(w)
		opts := oneOf(w.r, nil, nil, []rlock.Option{holdfast.Wait(200 * time.Millisecond)})
		isFunction, reenters := w.r.IntN(2) == 0, w.r.IntN(3) == 0
		fn := func(ctx context.Context) error {
			err := body(ctx, use)
			if reenters {
				w.checkAdmitted(lock.Do(context.WithoutCancel(ctx), nothing, holdfast.Wait(time.Second)), "a re-entry")
			}
			return err
		}
		if isFunction {
			return lock.Do(ctx, fn, opts...)
		}
		h, err := lock.Lock(ctx, opts...)
		if err != nil {
			return err
		}
		w.check(fn(h.Context()))
		return h.Unlock(context.WithoutCancel(ctx))
	}}
}

// checkAdmitted checks the result of a call that must work for as long as step 2 may last.
func (w worker) checkAdmitted(err error, what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isRival || w.isPatientLocked() {
		assert.NoError(w, err, "%s of %s at %v", what, w.who, time.Since(w.start))
	}
}

// endlessStep runs a primitive that calls its function again and again, for at most two seconds.
func endlessStep(name string, run func(ctx context.Context, w worker, body deployBody) error) deployStep {
	return deployStep{name: name, isEndless: true, run: func(ctx context.Context, w worker, body deployBody) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return run(ctx, w, body)
	}}
}

// deploySteps are in the order of their nesting.
var deploySteps = []deployStep{
	endlessStep("election", func(ctx context.Context, w worker, body deployBody) error {
		return w.p[0].Election("election").Run(ctx, func(ctx context.Context, _ relection.Term) error { return body(ctx, usage{"election", 1}) })
	}),
	endlessStep("group", func(ctx context.Context, w worker, body deployBody) error {
		if !strings.HasSuffix(w.who, "0") { // a client can join a group only once
			return nil
		}
		return w.p[0].Group("group").Serve(ctx, []string{"a", "b"}, func(ctx context.Context, s rgroup.Shard) error {
			err := body(ctx, usage{"shard " + s.Name, 1})
			<-ctx.Done()
			return err
		})
	}),
	endlessStep("job", func(ctx context.Context, w worker, body deployBody) error {
		return w.p[0].RunJob(ctx, "job", holdfast.Job{
			Next: func(after time.Time) time.Time { return after.Truncate(time.Second).Add(time.Second) },
			Func: func(ctx context.Context, _ time.Time) error { return body(ctx, usage{"job", 1}) },
		})
	}),
	lockStep("plain", func(w worker) (rlock.Locker, usage) { return w.p[0].Lock("plain"), usage{"plain", 1} }),
	{name: "permit", run: func(ctx context.Context, w worker, body deployBody) error {
		sem, use := w.p[0].ExpirableSemaphore("permit").WithLimit(deployPermits), usage{"permit", deployPermits}
		if w.r.IntN(2) == 0 {
			return sem.Do(ctx, func(ctx context.Context) error { return body(ctx, use) })
		}
		permit, err := sem.Acquire(ctx)
		if err != nil {
			return err
		}
		w.check(body(permit.Context(), use))
		return permit.Release(context.WithoutCancel(ctx))
	}},
	lockStep("quorum", func(w worker) (rlock.Locker, usage) {
		return rlock.Quorum(w.p[0].Lock("quorum"), w.p[1].Lock("quorum"), w.p[2].Lock("quorum")), usage{"quorum", 1}
	}),
	lockStep("fair", func(w worker) (rlock.Locker, usage) { return w.p[0].FairLock("fair"), usage{"fair", 1} }),
	{name: "Idempotent", run: func(ctx context.Context, w worker, body deployBody) error {
		name := fmt.Sprint("charge:", time.Since(w.start)/time.Second)
		return bubble.ErrOf(w.p[0].Idempotent(ctx, name, time.Hour, func(ctx context.Context) ([]byte, error) {
			if err := body(ctx, usage{name, 1}); err != nil {
				return nil, err
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.charges[name]++
			return nil, nil
		}, oneOf(w.r, nil, []rlock.Option{holdfast.Wait(time.Second)})...))
	}},
	lockStep("read-write", func(w worker) (rlock.Locker, usage) {
		if w.r.IntN(2) == 0 {
			return w.p[0].RWLock("rw").Read(), usage{"rw", 0}
		}
		return w.p[0].RWLock("rw").Write(), usage{"rw", 1}
	}),
	{name: "Ensure", run: func(ctx context.Context, w worker, body deployBody) error {
		load := func(context.Context) (int, bool, error) { return 0, false, nil }
		return bubble.ErrOf(holdfast.Ensure(ctx, w.p[0], "value", load, func(ctx context.Context) (int, error) {
			return 1, body(ctx, usage{"value", 1})
		}))
	}},
	lockStep("multi", func(w worker) (rlock.Locker, usage) {
		second := oneOf[rlock.Locker](w.r, w.p[0].FairLock("multi:2"), opaque{w.p[0].FairLock("multi:2")})
		return w.p[0].MultiLock(w.p[0].Lock("multi:1"), second), usage{"multi", 1}
	}),
	lockStep("spin", func(w worker) (rlock.Locker, usage) { return w.p[0].SpinLock("spin", nil), usage{"spin", 1} }),
	{name: "ByName", run: func(ctx context.Context, w worker, body deployBody) error {
		locks := w.p[0].ByName()
		lock, unlock, use := locks.Lock, locks.Unlock, usage{"named", 1}
		if w.r.IntN(2) == 0 {
			lock, unlock, use = locks.RLock, locks.RUnlock, usage{"named", 0}
		}
		if err := lock(ctx, use.name); err != nil {
			return err
		}
		w.check(body(ctx, use))
		return unlock(context.WithoutCancel(ctx), use.name)
	}},
	lockStep("fenced", func(w worker) (rlock.Locker, usage) { return w.p[0].FencedLock("fenced"), usage{"fenced", 1} }),
	{name: "counter", run: func(ctx context.Context, w worker, body deployBody) error {
		sem := w.p[0].Semaphore("counter")
		if err := sem.Acquire(ctx, 1); err != nil {
			return err
		}
		w.check(body(ctx, usage{"counter", deployPermits}))
		err := sem.Release(context.WithoutCancel(ctx), 1)
		w.checkAdmitted(err, "a release")
		if err != nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.lateReleases++
		}
		return err
	}},
	{name: "limiter", run: func(ctx context.Context, w worker, _ deployBody) error {
		return w.p[0].RateLimiter("limiter", rlimiter.Default(rlimiter.Overall, 3, time.Second)).Acquire(ctx, 1)
	}},
	{name: "quota", run: func(ctx context.Context, w worker, _ deployBody) error {
		return bubble.ErrOf(w.p[0].Quota("quota", rquota.Rate("second", 3, time.Second)).Acquire(ctx))
	}},
	endlessStep("latch", func(ctx context.Context, w worker, _ deployBody) error {
		if w.r.IntN(4) == 0 {
			return w.p[0].Latch("latch").CountDown(ctx)
		}
		return w.p[0].Latch("latch").Await(ctx)
	}),
}
