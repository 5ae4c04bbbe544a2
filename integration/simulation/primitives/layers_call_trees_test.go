package primitives

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/schedule"
)

var treeSeeds = flag.Int("tree-seeds", 0, "number of random call trees; 0 means the default")

// Layered code calls Do inside Do, in a row and in errgroups. Whatever fails, each result must describe its own call.
func TestEachCallOfATreeReportsItsOwnOutcome(t *testing.T) {
	t.Parallel()
	for seed := range max(*treeSeeds, sized(300, 30)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			playSeriallyOn(t, 3, func(s scene) { newTree(s, uint64(seed)).check() })
		})
	}
}

// primitive is a name with a Do.
type primitive struct {
	kind, name string
	isBusy     bool // another process holds it throughout
}

var treeKinds = []string{"plain", "spin", "fair", "fenced", "read", "write", "multi", "quorum", "permit", "guard", "once"}

// keys returns the names in Redis.
func (p primitive) keys() []string {
	if p.kind == "multi" {
		return []string{p.name + "a", p.name + "b"}
	}
	return []string{p.name}
}

// lock returns the lock of a process, given its clients. p must not be a permit.
func (p primitive) lock(clients []*holdfast.Client) holdfast.Locker {
	switch c := clients[0]; p.kind {
	case "read":
		return c.RWLock(p.name).Read()
	case "multi":
		return c.MultiLock(c.FencedLock(p.keys()[0]), c.Lock(p.keys()[1]))
	case "quorum":
		return rlock.Quorum(c.Lock(p.name), clients[1].Lock(p.name), clients[2].Lock(p.name))
	case "guard", "once":
		return c.Lock(p.name)
	default:
		return lockKinds[p.kind](c, p.name)
	}
}

// mishap is what happens to a hold while its function runs.
type mishap int

const (
	noMishap       mishap = iota
	deletedUnseen         // its key is deleted, and only the release can notice
	deletedAndSeen        // its key is deleted, and the function lasts until a renewal has noticed
	heldTooLong
)

// call is a node of a tree. Its function runs the children, works, and returns the first error of a child or ownErr.
type call struct {
	primitive
	children       []*call
	inGroup        bool
	wait, deadline time.Duration // 0: none
	work           time.Duration
	mishap         mishap
	ownErr         error

	isCalled, hasRun bool
	returned, result error // by the function and by Do
}

func (c *call) String() string {
	return fmt.Sprintf("%s %s (mishap %d): has run: %t, and returned: %v; result: %v", c.kind, c.name, c.mishap, c.hasRun, c.returned, c.result)
}

// tree is the calls of one request, and the process that makes them.
type tree struct {
	scene
	rand      *rand.Rand
	process   []*holdfast.Client
	calls     []*call
	mayEnd    map[string]bool // the names with a mishap
	overtaken sync.Map        // the names of watchForOvertakenAcquires
}

func newTree(s scene, seed uint64) *tree {
	t := &tree{scene: s, rand: rand.New(rand.NewPCG(seed, 0)), mayEnd: make(map[string]bool)}
	s.LoadScripts()
	t.process = s.clients("app")
	t.plan(nil, 0)
	return t
}

func (t *tree) oneIn(n int) bool { return t.rand.IntN(n) == 0 }

func (t *tree) upTo(d time.Duration) time.Duration { return time.Duration(1 + t.rand.Int64N(int64(d))) }

// plan adds a call with its children. known has the names of its ancestors and their earlier children.
func (t *tree) plan(known []primitive, depth int) *call {
	c := &call{work: t.upTo(10 * bubble.RoundTrip), inGroup: !t.oneIn(3)}
	c.primitive = primitive{kind: treeKinds[t.rand.IntN(len(treeKinds))], name: fmt.Sprintf("n%d.", len(t.calls)), isBusy: depth > 0 && t.oneIn(10)}
	if len(known) > 0 && t.oneIn(4) {
		c.primitive = known[t.rand.IntN(len(known))]
	}
	t.calls = append(t.calls, c)
	if c.isBusy || t.oneIn(3) {
		c.wait = time.Millisecond + t.upTo(20*bubble.RoundTrip)
	}
	if t.oneIn(5) {
		c.deadline = t.upTo(50 * bubble.RoundTrip)
	}
	if t.oneIn(10) {
		c.ownErr = fmt.Errorf("the work under %s failed", c.name)
	}
	if t.oneIn(8) {
		c.mishap, t.mayEnd[c.name] = deletedUnseen+mishap(t.rand.IntN(3)), true
	}
	known = append(slices.Clip(known), c.primitive)
	for range []int{2 + t.rand.IntN(4), t.rand.IntN(4), t.rand.IntN(2), 0}[depth] {
		child := t.plan(known, depth+1)
		c.children, known = append(c.children, child), append(known, child.primitive)
	}
	return c
}

// run makes a call, and records what happens.
func (t *tree) run(ctx context.Context, c *call) error {
	if c.deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.deadline)
		defer cancel()
	}
	var atMost time.Duration
	if c.mishap == heldTooLong {
		atMost = c.work + time.Millisecond
	}
	opts := []rlock.Option{holdfast.AtMost(atMost)}
	if c.wait > 0 {
		opts = append(opts, holdfast.Wait(c.wait))
	}
	fn := func(ctx context.Context) error {
		c.hasRun = true
		c.returned = t.work(ctx, c)
		return c.returned
	}
	c.isCalled = true
	switch client := t.process[0]; c.kind {
	case "permit":
		c.result = client.ExpirableSemaphore(c.name).WithLimit(2).Do(ctx, fn, opts...)
	case "guard":
		guarded := func(ctx context.Context, name string) (string, error) { return name, fn(ctx) }
		_, c.result = holdfast.Guard(client, func(name string) string { return name }, guarded, opts...)(ctx, c.name)
	case "once":
		c.result = schedule.Once(client, c.name, fn, schedule.AtLeast(0), schedule.AtMost(atMost), schedule.LogTo(client.Logger()))(ctx)
	default:
		c.result = c.lock(t.process).Do(ctx, fn, opts...)
	}
	return c.result
}

// work is the function of a call.
func (t *tree) work(ctx context.Context, c *call) (err error) {
	if c.inGroup {
		group, ctx := errgroup.WithContext(ctx)
		for _, child := range c.children {
			group.Go(func() error { return t.run(ctx, child) })
		}
		err = group.Wait()
	} else {
		for i := 0; i < len(c.children) && err == nil; i++ {
			err = t.run(ctx, c.children[i])
		}
	}
	time.Sleep(c.work)
	switch c.mishap {
	case deletedUnseen, deletedAndSeen:
		for _, server := range t.Servers {
			for _, key := range server.DB().Keys() {
				if strings.Contains(key, c.keys()[0]) && !strings.Contains(key, "holdfast") {
					server.DB().Del(key)
				}
			}
		}
		if c.mishap == deletedAndSeen {
			time.Sleep(12 * time.Second)
		}
	case heldTooLong:
		time.Sleep(2 * time.Millisecond)
	}
	if err != nil {
		return err
	}
	return c.ownErr
}

// disturb makes the links slow, or silent for less than a lease, while the calls run.
func (t *tree) disturb(faults *sync.WaitGroup) {
	start, length, isSilent := t.upTo(40*bubble.RoundTrip), t.upTo(5*time.Second), t.oneIn(2)
	for i, c := range t.process[:t.rand.IntN(4)] {
		if isSilent {
			t.watchForOvertakenAcquires(t.Servers[i])
		}
		faults.Go(func() {
			link := t.Link(c)
			time.Sleep(start)
			if isSilent {
				link.Silence()
				defer link.Speak(0)
			} else {
				link.SetRoundTrip(20 * bubble.RoundTrip)
				defer link.SetRoundTrip(bubble.RoundTrip)
			}
			time.Sleep(length)
		})
	}
}

var holderID, nameOfCall = regexp.MustCompile(` app/\S+:\d+`), regexp.MustCompile(`n\d+\.`)

// watchForOvertakenAcquires records the names for which s runs an acquire after the release that was to undo it. That happens if
// a silent link delivers its connections in another order. The protocol then frees the lock only after a lease.
func (t *tree) watchForOvertakenAcquires(s *server.Server) {
	released := make(map[string]bool)
	s.AfterCommand(func(command []string) {
		script, args, _ := strings.Cut(server.Describe(command), " ")
		switch holder := holderID.FindString(args); {
		case holder == "":
		case strings.Contains(script, "release"):
			released[holder] = true
		case strings.Contains(script, "acquire") && released[holder]:
			t.overtaken.Store(nameOfCall.FindString(args), true)
		}
	})
}

func (t *tree) check() {
	rival := t.Process(bubble.RoundTrip)
	taken := make(map[primitive]bool)
	for _, c := range t.calls {
		if p := c.primitive; p.isBusy && !taken[p] {
			taken[p] = true
			require.NoError(t, p.occupy(t.Ctx, rival))
		}
	}
	var faults sync.WaitGroup
	t.disturb(&faults)
	ctx, cancel := context.WithTimeout(t.Ctx, time.Minute) // the tree may deadlock
	defer cancel()
	_ = t.run(ctx, t.calls[0]) // checked below
	faults.Wait()
	time.Sleep(10 * time.Second) // for a read timeout and a retry, but not for a lease

	var freeLater []*call
	for _, c := range t.calls {
		switch {
		case c.hasRun:
			t.checkResultOfWork(c)
		case c.isCalled:
			t.checkRefusal(c)
		}
		if !t.mayEnd[c.name] {
			for _, line := range t.logged(" lost") {
				assert.NotContains(t, line, "name="+c.name, "a false loss is logged")
			}
		}
		if !taken[c.primitive] {
			taken[c.primitive] = true
			if _, ok := t.overtaken.Load(c.name); ok {
				freeLater = append(freeLater, c)
			} else {
				assert.NoError(t, c.occupy(t.Ctx, rival), "not free afterwards: %v", c)
			}
		}
	}
	if len(freeLater) > 0 {
		time.Sleep(30 * time.Second)
	}
	for _, c := range freeLater {
		assert.NoError(t, c.occupy(t.Ctx, rival), "not free after a lease: %v", c)
	}
}

// occupy makes one attempt to take all of p.
func (p primitive) occupy(ctx context.Context, clients []*holdfast.Client) (err error) {
	switch p.kind {
	case "permit":
		_, err = clients[0].ExpirableSemaphore(p.name).WithLimit(2).AcquireN(ctx, 2, holdfast.Wait(0))
	case "read":
		_, err = clients[0].RWLock(p.name).Write().TryLock(ctx)
	default:
		_, err = p.lock(clients).TryLock(ctx)
	}
	return err
}

// checkRefusal checks a call whose function didn't run.
func (t *tree) checkRefusal(c *call) {
	users := 0
	for _, other := range t.calls {
		if other.name == c.name {
			users++
		}
	}
	if c.result == nil || errors.Is(c.result, holdfast.ErrNotAcquired) {
		assert.True(t, c.isBusy || users > 1, "a free name is reported as busy: %v", c)
		assert.NotErrorIs(t, c.result, context.Canceled, c)
	}
	if busy, ok := errors.AsType[*holdfast.NotAcquiredError](c.result); ok {
		assert.Equal(t, strings.Join(c.keys(), ","), busy.Name, c)
	}
	assert.True(t, c.result != nil || c.kind == "once", c)
}

// checkResultOfWork checks a call whose function has run.
func (t *tree) checkResultOfWork(c *call) {
	if c.returned != nil {
		assert.ErrorIs(t, c.result, c.returned, c)
	}
	if c.mishap == deletedAndSeen || c.mishap == heldTooLong {
		assert.ErrorIs(t, c.result, holdfast.ErrLost, c)
	}
	inherited := []error{holdfast.ErrNotAcquired, holdfast.ErrInvalid}
	if isLost := t.mayEnd[c.name] && errors.Is(c.result, holdfast.ErrLost); !isLost {
		inherited = append(inherited, holdfast.ErrLost, holdfast.ErrNotHeld)
		assert.True(t, c.result == c.returned, "not the very value: %v", c) //nolint:errorlint // see the text
	}
	for _, sentinel := range inherited {
		assert.Equal(t, errors.Is(c.returned, sentinel), errors.Is(c.result, sentinel), "%v: %v", sentinel, c)
	}
}
