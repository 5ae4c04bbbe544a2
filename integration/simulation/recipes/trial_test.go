package recipes

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// disturbance is what happens again and again in one history.
type disturbance string

const (
	callersLeave   disturbance = "callers leave"
	rollingDeploy  disturbance = "a rolling deploy"
	crash          disturbance = "a crash"
	emptyRestart   disturbance = "an empty restart"
	serviceHangs   disturbance = "a service hangs"
	serviceRefuses disturbance = "a service refuses"
)

var disturbances = []disturbance{callersLeave, rollingDeploy, crash, emptyRestart, serviceHangs, serviceRefuses}

const (
	// strikes is how often a history is disturbed.
	strikes = 6
	// settleTime is enough for the work that is left: a lease expires, hung calls end, and a backlog drains.
	settleTime = 5 * time.Minute
	// The times of a process that stops are those of examples/service.
	workTime, shutdownTime = 20 * time.Second, 10 * time.Second
)

// workload is the work of a history.
type workload struct {
	length time.Duration // for which the history is disturbed, roughly
	start  func(p *pod)  // starts the goroutines of a process
	isDone func() bool   // reports whether the work has finished, or goes on as usual
}

// trial is one history.
type trial struct {
	*bubble.Scene
	disturbance disturbance
	plan        *rand.Rand // for the disturbances alone, so that the order of goroutines can't move them
	pods        [3]*pod
	isCalm      atomic.Bool    // the disturbances have ended
	running     sync.WaitGroup // all goroutines of processes and fakes

	mu         sync.Mutex // also guards the state of the fakes
	random     *rand.Rand
	troubles   int                  // how many of the next calls to a fake hang or are refused
	hungAt     map[string]time.Time // the latest call that has hung, by subject
	violations []violation
}

// play runs the workload, and records its violations.
func (t *trial) play(w workload) {
	for i := range t.pods {
		t.pods[i] = t.startPod(w)
	}
	for i := range strikes {
		time.Sleep(time.Duration(t.plan.Int64N(int64(2 * w.length / strikes))))
		t.strike(w, i%len(t.pods))
	}
	t.isCalm.Store(true)
	for end := time.Now().Add(settleTime); !w.isDone() && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	if !w.isDone() {
		t.locked(func() { t.violateLocked(unfinished, "", "the work hasn't finished") })
	}
	for _, p := range t.pods {
		p.exit()
	}
	t.running.Wait()
}

// strike disturbs the history once. i is the process whose turn it is.
func (t *trial) strike(w workload, i int) {
	switch old := t.pods[i]; t.disturbance {
	case callersLeave: // see pod.repeat
	case rollingDeploy:
		t.pods[i] = t.startPod(w)
		old.stop()
	case crash:
		old.exit()
		t.pods[i] = t.startPod(w)
	case emptyRestart:
		for _, p := range t.pods {
			t.Link(p.client).Refuse(true)
			t.Link(p.client).Cut(false)
		}
		time.Sleep(time.Duration(t.plan.Int64N(int64(time.Second))))
		t.Servers[0].Run([]string{"FLUSHALL"})
		t.Servers[0].Restart()
		for _, p := range t.pods {
			t.Link(p.client).Refuse(false)
		}
		time.Sleep(4 * time.Second) // or the pauses would leave no time for work
	case serviceHangs, serviceRefuses:
		t.locked(func() { t.troubles = 1 })
	}
}

func (t *trial) locked(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

// upTo returns a random duration below d.
func (t *trial) upTo(d time.Duration) (result time.Duration) {
	t.locked(func() { result = time.Duration(t.random.Int64N(int64(d))) })
	return result
}

func (t *trial) isOneIn(n int) bool { return t.upTo(time.Duration(n)) == 0 }

// pod is a process. It is in each of its contexts, so that the fakes ignore it after its exit.
type pod struct {
	trial    *trial
	client   *holdfast.Client
	ctx      context.Context // ends at the signal
	signal   context.CancelFunc
	work     sync.WaitGroup
	isAbrupt atomic.Bool // it has called Shutdown without waiting for its work
	exited   chan struct{}
}

type podKey struct{}

func podOf(ctx context.Context) *pod { return ctx.Value(podKey{}).(*pod) }

func (t *trial) startPod(w workload) *pod {
	p := &pod{trial: t, client: t.Connect(), exited: make(chan struct{})}
	p.ctx, p.signal = context.WithCancel(context.WithValue(context.Background(), podKey{}, p))
	w.start(p)
	t.running.Go(p.work.Wait)
	return p
}

// stop ends the process in a deploy. Most processes follow the production guide. Others only call Shutdown, with all their time.
func (p *pod) stop() {
	limit := shutdownTime
	if p.trial.plan.IntN(3) == 0 {
		p.isAbrupt.Store(true)
		limit += workTime
	} else {
		p.signal()
		ended := make(chan struct{})
		p.trial.running.Go(func() {
			p.work.Wait()
			close(ended)
		})
		task.Sleep(workTime, ended)
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	assert.NoError(p.trial, p.client.Shutdown(ctx))
	p.exit()
}

// exit ends the process: nothing more reaches Redis or a fake.
func (p *pod) exit() {
	close(p.exited)
	p.trial.Kill(p.client)
	p.signal()
}

// callers describes goroutines of a process that make one call after the other.
type callers struct {
	count    int
	pause    time.Duration // before each call, at most
	patience time.Duration // after which a caller leaves, at most
}

// caller is the context that was passed to a recipe, which may have shielded its calls from it.
type caller struct {
	ctx   context.Context
	leave context.CancelFunc
}

type callerKey struct{}

func callerOf(ctx context.Context) caller { return ctx.Value(callerKey{}).(caller) }

// repeat starts callers. They ignore errors, as a server does that replies with them; the fakes judge the results.
func (p *pod) repeat(c callers, call step) {
	t := p.trial
	once := func() {
		ctx, cancel := context.WithCancel(p.ctx)
		defer cancel()
		if t.disturbance == callersLeave && !t.isCalm.Load() && !t.isOneIn(4) {
			if patience := t.upTo(c.patience); t.isOneIn(2) {
				defer time.AfterFunc(patience, cancel).Stop()
			} else {
				ctx, cancel = context.WithTimeout(ctx, patience)
				defer cancel()
			}
		}
		_ = call(context.WithValue(ctx, callerKey{}, caller{ctx, cancel})) // see above
	}
	for range c.count {
		p.work.Go(func() {
			for task.Sleep(time.Millisecond+t.upTo(c.pause), p.ctx.Done()) && !p.isAbrupt.Load() {
				once()
			}
		})
	}
}

// fault is a way in which a promise can be broken.
type fault string

const (
	lostUpdate     fault = "a lost update"
	unwantedWrite  fault = "a write for a caller that had left"
	repeatedEffect fault = "a repeated effect"
	overlap        fault = "too many calls at once"
	overLimit      fault = "an exceeded limit"
	earlyRetry     fault = "a call during Retry-After"
	staleEntry     fault = "a stale cache entry"
	earlyOpening   fault = "a latch that opens early"
	lostPlace      fault = "a lost place in the queue"
	// unfinished counts for every recipe.
	unfinished fault = "unfinished work"
)

type violation struct {
	fault     fault
	afterHang bool // a call for its subject had hung
	text      string
}

func (t *trial) violateLocked(f fault, subject, format string, args ...any) {
	text := fmt.Sprintf("%s: %s: %s: %s", time.Now().Format(time.StampMilli), f, subject, fmt.Sprintf(format, args...))
	hungAt, afterHang := t.hungAt[subject]
	if f == lostUpdate || f == overlap { // only while that call lasts; a repetition or a stale entry shows later
		afterHang = afterHang && time.Since(hungAt) < hangTime+time.Second
	}
	t.violations = append(t.violations, violation{f, afterHang, text})
}
