package sched

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	poll      = 5 * time.Second
	roundTrip = 5 * ms
	grace     = minGrace + 2*roundTrip

	sharedChannel = "channel"
	ownChannel    = "channel:holdfast:{me}"
)

var name = Name{Key: "key", Channel: sharedChannel}

// fixture is a Scheduler for a synctest bubble, with one ticket. The test confirms subscriptions and publishes.
type fixture struct {
	*Scheduler
	tasks       *task.Group
	ticket      Contender
	cannotCount bool
	wakes       atomic.Int64

	subsMu sync.Mutex
	subs   []*subscription // those that are open
}

type subscription struct {
	fixture     *fixture
	channel     string
	ready, wake chan struct{}
}

func (s *subscription) Ready() <-chan struct{} { return s.ready }
func (s *subscription) Wake() <-chan struct{}  { return s.wake }

func (s *subscription) Close() {
	f := s.fixture
	f.subsMu.Lock()
	defer f.subsMu.Unlock()
	f.subs = slices.DeleteFunc(f.subs, func(other *subscription) bool { return other == s })
}

// inBubble runs a test, and checks that nothing is left once its ticket is closed.
func inBubble(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{tasks: task.NewGroup()}
		defer f.close()
		f.Scheduler = &Scheduler{
			ClientID:          "me",
			Poll:              poll,
			Subscribe:         f.subscribe,
			RoundTrip:         func() time.Duration { return roundTrip },
			CountsSubscribers: func() bool { return !f.cannotCount },
			Go:                f.tasks.Go,
			Done:              f.tasks.Done(),
		}
		f.ticket = f.NewContender()
		test(t, f)

		f.ticket.Close()
		pass(time.Minute)
		require.Empty(t, f.channels(), "subscriptions leaked")
		require.Empty(t, f.listening)
		require.Empty(t, f.followUps)
		require.Empty(t, f.refusals.followers)
	})
}

// close closes the client.
func (f *fixture) close() {
	f.tasks.Stop()
	f.tasks.Wait()
}

func pass(d time.Duration) {
	synctest.Sleep(d)
}

func (f *fixture) subscribe(channel string) Subscription {
	f.subsMu.Lock()
	defer f.subsMu.Unlock()
	s := &subscription{fixture: f, channel: channel, ready: make(chan struct{}), wake: make(chan struct{}, 1)}
	f.subs = append(f.subs, s)
	return s
}

// each calls do for every open subscription, and waits for the listeners before and after.
func (f *fixture) each(do func(*subscription)) {
	synctest.Wait()
	defer synctest.Wait()
	f.subsMu.Lock()
	defer f.subsMu.Unlock()
	for _, s := range f.subs {
		do(s)
	}
}

func (f *fixture) channels() (open []string) {
	f.each(func(s *subscription) { open = append(open, s.channel) })
	slices.Sort(open)
	return open
}

func (f *fixture) confirm() { f.each(func(s *subscription) { close(s.ready) }) }
func (f *fixture) publish() { f.each(func(s *subscription) { task.Wake(s.wake) }) }

func (f *fixture) attempt() Request { return f.ticket.Attempt(time.Now(), name, Wait, 1) }

// refuse handles the reply to a refused attempt, and returns the time until the next one.
func (f *fixture) refuse(status Status, ttl time.Duration) time.Duration {
	f.ticket.OnReply(status)
	return f.ticket.Await(time.Now(), name, status, ttl, f.wake)
}

// nextPoll is refuse, but also counts an extra poll.
func (f *fixture) nextPoll(status Status) time.Duration {
	regular := f.refuse(status, -1)
	synctest.Wait() // for the listeners
	f.refusals.mu.Lock()
	defer f.refusals.mu.Unlock()
	if due := f.ticket.poller.dueAt; !due.IsZero() {
		return min(regular, time.Until(due))
	}
	return regular
}

// timeToPoll arms a new poller, and returns how long it takes to wake its waiter.
func (f *fixture) timeToPoll(place Place, afterMiss time.Duration) time.Duration {
	armedAt := time.Now()
	woken := make(chan struct{})
	f.NewPoller(func() { close(woken) }).Arm(armedAt, place, afterMiss)
	<-woken
	return time.Since(armedAt)
}

func (f *fixture) wake() { f.wakes.Add(1) }
