package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// A stray is one client without channels in a fleet that has them. The clients that meet it poll, and no budget bounds the polls
// of a fleet.

// busyFleet is 30 clients with channels that keep 80 names and one hot name busy. They need about half of their server's capacity.
type busyFleet struct {
	s       *bubble.Scene
	clients []*holdfast.Client
	callers sync.WaitGroup

	mu         sync.Mutex
	hotWaits   []time.Duration
	hotRefused int
}

const (
	busyNames = 80
	busyHold  = 350 * time.Millisecond
)

// startBusyFleet starts the fleet's calls, which end with the test.
func startBusyFleet(s *bubble.Scene) *busyFleet {
	f := &busyFleet{s: s, clients: connectAllAs(s, 30, server.WithChannels)}
	s.Servers[0].SetScriptTime(time.Second / 2000)
	s.Cleanup(f.callers.Wait) // after the context of the test has ended
	f.arrive(s.Context(), 1, 2*busyNames, f.clients, f.callBusyName)
	f.arrive(s.Context(), 2, 60, f.clients, f.callHotName)
	return f
}

// arrive starts calls of random clients at random times, until ctx ends. Each call gets a random number.
func (f *busyFleet) arrive(ctx context.Context, seed uint64, perSecond float64, clients []*holdfast.Client, call func(*holdfast.Client, int)) {
	random := rand.New(rand.NewPCG(seed, 0))
	f.callers.Go(func() {
		for task.Sleep(time.Duration(random.ExpFloat64()/perSecond*float64(time.Second)), ctx.Done()) {
			c, n := clients[random.IntN(len(clients))], random.Int()
			f.callers.Go(func() { call(c, n) })
		}
	})
}

// hold returns how long the call has waited, and whether it was served.
func (f *busyFleet) hold(c *holdfast.Client, name string, d time.Duration) (waited time.Duration, isServed bool) {
	began := time.Now()
	err := c.Lock(name).Do(f.s.Ctx, func(context.Context) error {
		waited = time.Since(began)
		isServed = true
		time.Sleep(d)
		return nil
	}, holdfast.Wait(time.Second))
	if !isServed {
		assert.True(f.s, errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, holdfast.ErrUnavailable) || f.s.Ctx.Err() != nil, "%v", err)
		return time.Since(began), false
	}
	return waited, true
}

func (f *busyFleet) callBusyName(c *holdfast.Client, n int) {
	f.hold(c, fmt.Sprint("n", n%busyNames), busyHold)
}

func (f *busyFleet) callHotName(c *holdfast.Client, _ int) {
	waited, isServed := f.hold(c, "hot", 5*time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hotWaits = append(f.hotWaits, waited)
	if !isServed {
		f.hotRefused++
	}
}

// fleetFigures describe a period. The wait and the refusals are those of the hot name.
type fleetFigures struct {
	scripts    float64 // per second
	medianWait time.Duration
	refused    int
}

func (f *busyFleet) measure(what string, d time.Duration) fleetFigures {
	f.mu.Lock()
	f.hotWaits, f.hotRefused = nil, 0
	f.mu.Unlock()
	scripts := scriptsPerSecond(f.s, d)
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.Sort(f.hotWaits)
	got := fleetFigures{scripts, f.hotWaits[len(f.hotWaits)/2], f.hotRefused}
	f.s.Logf("%s: %.0f scripts per second; the hot name refused %d calls, and its median wait is %v", what, got.scripts, got.refused, got.medianWait)
	return got
}

// playFleet measures the same calls of the fleet with or without a stray, which calls a random busy name twice a second.
func playFleet(t *testing.T, hasStray bool) (during, after fleetFigures) {
	bubble.Play(t, func(s *bubble.Scene) {
		stray := connectAllAs(s, 1, server.WithoutChannels)
		f := startBusyFleet(s)
		ctx, stopStray := context.WithCancel(s.Context())
		defer stopStray()
		if hasStray {
			f.arrive(ctx, 3, 2, stray, f.callBusyName)
		}
		time.Sleep(20 * time.Second) // a memory that is too long fills up
		during = f.measure(fmt.Sprint("with a stray: ", hasStray), 20*time.Second)
		stopStray()
		time.Sleep(5 * time.Second)
		after = f.measure("5 s later", 5*time.Second)
	})
	return during, after
}

func TestStrayWithoutChannelsCostsAFleetLittleAndOnlyWhileItCalls(t *testing.T) {
	t.Parallel()
	alone, aloneLater := playFleet(t, false)
	beside, afterwards := playFleet(t, true)
	assert.LessOrEqual(t, beside.scripts, 1.5*alone.scripts)
	assert.Zero(t, beside.refused)
	assert.Less(t, beside.medianWait, 2*alone.medianWait)
	require.InEpsilon(t, aloneLater.scripts, afterwards.scripts, 0.05, "the polls have ended")
}
