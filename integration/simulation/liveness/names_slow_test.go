package liveness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

var (
	troublesFlag = flag.Uint64("troubles", 10, "how many workloads to run on a server that is slow for other reasons")
	shedFlag     = flag.Int("shed-above", throttle.DefaultRate, "the rate that those workloads pass to WithLoadSheddingAbove")
)

const (
	// realScript is about what a script takes in a real Redis.
	realScript = 25 * time.Microsecond
	// rsaHandshake is about what a TLS handshake with a key of 4,096 bits takes in a real Redis.
	rsaHandshake = 8 * ms
	// troubleTime is the length of a stream with troubles.
	troubleTime = 20 * time.Second
	// runToRun is the part of the requests by which two runs of one stream can differ. Simultaneous events have no fixed order.
	// With TLS, a client also waits for a random time before it adds a connection.
	runToRun, runToRunWithTLS = 0.03, 0.15
)

// troubled returns a stream of locks at a constant rate on a fast server, with the default options.
func troubled(t *testing.T, rate float64, l limit, troubles ...trouble) stream {
	s := steady(t, 0, 2*ms)
	s.shedAbove, s.scriptTime, s.length, s.limits, s.troubles = throttle.DefaultRate, realScript, troubleTime, []limit{l}, troubles
	s.load = rate / s.capacity()
	return s
}

func drawTroubledStream(seed uint64, k kind) stream {
	d := dice{rand.New(rand.NewPCG(seed, 3))}
	timeout := pick(d, 200*ms, 500*ms, time.Second, 5*time.Second)
	s := stream{
		seed: seed, kind: k, length: troubleTime, shedAbove: *shedFlag, scriptTime: realScript,
		clients:    pick(d, 1, 1, 1, 2),
		replicated: d.IntN(3) == 0,
		isCold:     d.IntN(4) == 0,
		roundTrip:  pick(d, ms/5, 2*ms, 2*ms, 20*ms),
		limits:     pick(d, []limit{{deadline: timeout}}, []limit{{hangUp: timeout}}, []limit{{deadline: timeout}, {hangUp: timeout}, {deadline: 3 * timeout}}),
	}
	if d.IntN(4) == 0 { // the clients' own calls can overload it, but not at the rate that is never shed
		s.scriptTime = slowScript / 2 / time.Duration(s.clients)
	}
	s.load = float64(s.clients*pick(d, 30, 150, 300, 450, 700, 1200, 2500/s.clients)) / s.capacity()
	from := 2 * time.Second
	if s.isCold {
		from = 0
	}
	s.troubles = drawTroubles(d, from, s.loadEnd(), timeout, s.replicated)
	s.handshake = pick(d, 0, 0, 2*ms, rsaHandshake)
	return s
}

// Each workload is played twice. Below the rate that is never shed, it is served as with shedding off. Above that rate,
// nearly as much is served as if it had only that rate, and shedding were off.
func TestWorkloadsOnASlowServer(t *testing.T) {
	first, count := *firstFlag, *troublesFlag
	if *seedFlag != 0 {
		first, count = *seedFlag, 1
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
			t.Parallel()
			k := middleware
			if *kindFlag != "" || seed%5 != 0 {
				k = kindOf(t, seed)
			}
			s := drawTroubledStream(seed, k)
			off, share := s, 1.0
			if most := float64(s.clients*throttle.DefaultRate) / s.capacity(); s.load > most {
				off.load, share = most, 0.9
			}
			off.shedAbove = math.MaxInt
			slack := runToRun
			if s.handshake > 0 {
				slack = runToRunWithTLS
			}
			got, want := runStream(t, s), runStream(t, off)
			t.Logf("%d served, and %d of %d with shedding off\n%v%v", got.servedInAll(), want.servedInAll(), len(want.visits), got, want)
			require.NoError(t, got.checkErrors())
			require.GreaterOrEqual(t, float64(got.servedInAll()), share*float64(want.servedInAll())-slack*float64(len(want.visits)),
				"VIOLATION: fewer requests were served than with shedding off")
		})
	}
}

func (h *streamHistory) servedInAll() int { return len(h.served(0, h.loadEnd()+leadOut)) }

// checkErrors checks that requests fail only because they or Redis ran out of time.
func (h *streamHistory) checkErrors() error {
	for _, v := range h.visits {
		for _, err := range []error{v.err, v.releaseErr} {
			isLate := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
			if err != nil && !isLate && !errors.Is(err, holdfast.ErrUnavailable) && !errors.Is(err, holdfast.ErrNotReplicated) {
				return fmt.Errorf("the request at %v: %w", v.arrived, err)
			}
		}
	}
	return h.lost
}

// requireServedFrom plays a stream, and requires that every request is served that arrives after the given time.
func requireServedFrom(t *testing.T, s stream, from time.Duration) {
	t.Helper()
	h := runStream(t, s)
	t.Log(h)
	require.NoError(t, h.checkErrors())
	for _, v := range h.visits {
		if v.arrived >= from {
			require.NoError(t, errors.Join(v.err, v.releaseErr), "the request at %v", v.arrived)
		}
	}
}

func TestSlowCommandsOfOthersAreNotShed(t *testing.T) {
	t.Parallel()
	requireServedFrom(t, troubled(t, 300, limit{deadline: 500 * ms},
		trouble{kind: stalled, at: time.Second, length: 2 * time.Second},
		trouble{slowCommands, 3 * time.Second, troubleTime, 30 * ms, 150 * ms},
	), 3500*ms)
}

// The reference has a connection for each command, whereas a pool of go-redis has 10 per processor.
func TestSlowCommandsCostNoMoreThanWithPlainGoRedis(t *testing.T) {
	t.Parallel()
	s := troubled(t, 300, limit{deadline: time.Second}, trouble{slowCommands, time.Second, troubleTime, 50 * ms, 700 * ms})
	plain := s
	plain.isPlain = true
	require.GreaterOrEqual(t, float64(runStream(t, s).servedInAll()), 0.9*float64(runStream(t, plain).servedInAll()))
}

func TestVaryingRoundTripIsNotShed(t *testing.T) {
	t.Parallel()
	s := troubled(t, 300, limit{deadline: 5 * time.Second}, trouble{slowLink, 0, 2 * troubleTime, 50 * ms, 800 * ms})
	requireServedFrom(t, s, 0)
	s.isCold = true
	requireServedFrom(t, s, 0)
}

// The slow commands make the client shed calls. Afterwards it can't tell its link from the queue of a fleet.
func TestSlowLinkIsServedWithinTenSecondsWithTheRateZero(t *testing.T) {
	t.Parallel()
	const slowAt = 3 * time.Second
	s := troubled(t, 150, usualLimit,
		trouble{slowCommands, time.Second, 2 * time.Second, 150 * ms, 250 * ms}, trouble{slowLink, slowAt, time.Minute, 70 * ms, 70 * ms})
	s.shedAbove = 0
	requireServedFrom(t, s, slowAt+slowLinkTime)
}

func TestNewCallsAreServedSoonAfterConnectionsAreDropped(t *testing.T) {
	for _, rate := range []float64{1, 2, 5, 300, 1500} {
		for _, c := range []struct{ readTimeout, handshake time.Duration }{{0, 0}, {5 * time.Second, 0}, {0, rsaHandshake}, {5 * time.Second, rsaHandshake}} {
			t.Run(fmt.Sprint(rate, "/", c), func(t *testing.T) {
				t.Parallel()
				droppedAt := 3 * time.Second
				if rate > throttle.DefaultRate { // the slow commands can cause shedding, which takes over a second to end
					droppedAt += time.Second
				}
				s := troubled(t, rate, limit{deadline: 500 * ms},
					trouble{slowCommands, 0, 2 * time.Second, 30 * ms, 150 * ms}, // so that there are many connections
					trouble{kind: deadConns, at: droppedAt},
				)
				s.length, s.readTimeout, s.handshake = droppedAt+5*time.Second, c.readTimeout, c.handshake
				runs := 1
				if rate <= 5 { // with so few calls, a random pause decides when a connection is added
					runs = 20
				}
				for range runs {
					requireServedFrom(t, s, droppedAt+2*time.Second)
				}
			})
		}
	}
}

// The handshakes of all clients take the server most of the read timeout, or longer.
func TestHandshakesOfAFleetDoNotProlongAStall(t *testing.T) {
	const stalledAt = 6 * time.Second
	for _, c := range []struct {
		clients         int
		stall, recovery time.Duration
		readTimeout     time.Duration
	}{
		{100, 200 * ms, 0, 0},
		{100, 2 * time.Second, 3 * time.Second, 0},
		{100, 2 * time.Second, 3 * time.Second, 5 * time.Second},
		{300, 2 * time.Second, 10 * time.Second, 0},
		{300, 2 * time.Second, 10 * time.Second, 5 * time.Second},
	} {
		t.Run(fmt.Sprint(c.clients, "/", c.stall, "/", c.readTimeout), func(t *testing.T) {
			t.Parallel()
			s := troubled(t, float64(5*c.clients), limit{deadline: time.Second}, trouble{kind: stalled, at: stalledAt, length: c.stall})
			s.clients, s.handshake, s.readTimeout = c.clients, rsaHandshake, c.readTimeout
			requireServedFrom(t, s, stalledAt+c.stall+c.recovery)
		})
	}
}

// The first stall has used up the clients' spare connections.
func TestFleetWithTLSRecoversFromASecondStall(t *testing.T) {
	t.Parallel()
	const clients, stall, secondAt = 100, 2 * time.Second, 13 * time.Second
	s := troubled(t, 5*clients, limit{deadline: time.Second},
		trouble{kind: stalled, at: 4 * time.Second, length: stall}, trouble{kind: stalled, at: secondAt, length: stall})
	s.clients, s.handshake = clients, rsaHandshake
	requireServedFrom(t, s, secondAt+stall+3*time.Second)
}

// Without a deadline in the context, the client can't know which callers are about to leave.
func TestOverloadServesCallersThatHangUp(t *testing.T) {
	for _, k := range []kind{kindNamed(t, "plain"), kindNamed(t, "expirable"), middleware} {
		for _, capacity := range []float64{1000, 3000} { // with the larger one, replies take under 500 ms even before shedding
			if capacity > 1000 && k.name != "plain" {
				continue
			}
			t.Run(fmt.Sprint(k.name, "/", capacity), func(t *testing.T) {
				t.Parallel()
				s := troubled(t, 0, limit{hangUp: usualDeadline})
				s.kind, s.load, s.length = k, 2, 7*time.Second
				s.scriptTime = time.Duration(float64(s.scriptTime) * s.capacity() / capacity)
				requireCapacityInMostRuns(t, s, (*streamHistory).checkErrors)
			})
		}
	}
}

func TestCallThatNeverGivesUpIsServedDuringAnOverload(t *testing.T) {
	t.Parallel()
	s := troubled(t, 0, limit{})
	s.scriptTime, s.load, s.length = slowScript, 2, 7*time.Second
	for range 99 {
		s.limits = append(s.limits, limit{hangUp: usualDeadline})
	}
	for _, v := range runStream(t, s).visits {
		if v.hangUp == 0 {
			require.NoError(t, v.err)
			require.Less(t, v.returned-v.arrived, 2*time.Second, "the request at %v", v.arrived)
		}
	}
}
