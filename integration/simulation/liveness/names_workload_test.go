package liveness

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	usualDeadline = 200 * ms
	// A stream begins and ends with lightLoad of the server's capacity.
	lightLoad        = 0.3
	leadIn, leadOut  = 500 * ms, 1500 * ms
	slowScript       = 500 * time.Microsecond
	streamLease      = 6 * time.Second
	streamAckTimeout = 500 * ms
	slowAckTimeout   = 1400 * ms // of a stream with troubles
	// cleanupDelay is how long after its last command the record of a semaphore, limiter or quota is deleted.
	cleanupDelay = 3500 * ms
)

// stream is a workload with a new name for each request, on a server of finite speed. Requests arrive at random.
type stream struct {
	seed       uint64
	kind       kind
	clients    int
	replicated bool
	roundTrip  time.Duration
	scriptTime time.Duration
	load       float64       // as a part of the server's capacity
	length     time.Duration // of that load
	limits     []limit       // each request draws one
	settling   time.Duration // how long clients may take to notice an overload; settlingTime if it is zero

	// What happens in the middle of the load, unless it is zero.
	stall, newRoundTrip time.Duration

	// shedAbove is the argument of WithLoadSheddingAbove. Most streams leave it at 0, because their server is slowed so
	// much that clients below the default rate overload it.
	shedAbove int
	handshake time.Duration // what a new connection costs the server; unless it is zero, the clients use TLS
	troubles  []trouble     // one after another
	isPlain   bool          // the requests use go-redis itself; see plainLock
	isCold    bool          // the clients have no connection yet, and keep no hold
	// readTimeout, unless it is zero, is that of a go-redis client that ignores deadlines. Otherwise the clients are set up
	// as by holdfast.Open.
	readTimeout time.Duration
}

// limit is when a request gives up. The zero value never does.
type limit struct {
	deadline, wait time.Duration
	hangUp         time.Duration // its context is canceled then, but has no deadline
}

var (
	usualLimit  = limit{deadline: usualDeadline}
	mixedLimits = []limit{
		usualLimit, usualLimit, usualLimit, usualLimit, usualLimit, usualLimit,
		{},
		{deadline: 3 * ms},
		{deadline: time.Second},
		{wait: 100 * ms},
	}
)

func drawStream(seed uint64, k kind) stream {
	d := dice{rand.New(rand.NewPCG(seed, 1))}
	s := stream{
		seed: seed, kind: k, scriptTime: slowScript, length: 4 * time.Second,
		clients:    pick(d, 1, 1, 3, 20, 50),
		replicated: d.IntN(3) == 0,
		roundTrip:  pick(d, ms/5, ms, 2*ms, 5*ms, 20*ms),
		load:       pick(d, 0.3, 0.7, 1.2, 2, 2, 3),
		limits:     pick(d, []limit{usualLimit}, mixedLimits),
	}
	if k.family != locks {
		s.length = 2 * cleanupDelay
	}
	switch d.IntN(4) {
	case 0:
		s.stall, s.length = pick(d, 100*ms, 300*ms, time.Second), 7*time.Second
	case 1:
		s.newRoundTrip, s.length = pick(d, ms, 10*ms, 40*ms), 7*time.Second
	}
	if s.load > 1 && s.load < 2 { // the server's queue grows for seconds before callers fail
		s.length = 3 * cleanupDelay
	}
	if s.settlesLate() {
		s.length = 2 * (slowLinkTime + 2*time.Second)
	}
	return s
}

// scripts returns the server's time that a request needs, in scripts: while its caller waits, and after cleanupDelay.
func (s *stream) scripts() (own, cleanup float64) {
	switch s.kind.family {
	case locks:
		return 2, 0
	case semaphores:
		return 2, server.CleanupCost
	default:
		return 1, server.CleanupCost
	}
}

// capacity returns how many requests per second the server can serve in the long run.
func (s *stream) capacity() float64 {
	own, cleanup := s.scripts()
	return 1 / ((own + cleanup) * s.scriptTime.Seconds())
}

func (s *stream) eventAt() time.Duration { return leadIn + s.length/2 }
func (s *stream) loadEnd() time.Duration { return leadIn + s.length }

func (s *stream) rateAt(at time.Duration) float64 {
	if (at < leadIn || at >= s.loadEnd()) && s.troubles == nil {
		return min(min(lightLoad, s.load)*s.capacity(), 500)
	}
	return s.load * s.capacity()
}

// visit is one request of a stream. Its times count from the start of the stream.
type visit struct {
	limit
	arrived, returned, released time.Duration
	err, releaseErr             error
}

// streamHistory is what the callers of a stream observed.
type streamHistory struct {
	stream
	start       time.Time
	visits      []*visit // the index of each is its name
	replies     replyTimes
	cleanedUp   map[string]time.Duration // when the record of a name was deleted
	lost        error                    // why a hold ended that a client kept throughout
	connections int                      // that the clients opened
}

func runStream(t *testing.T, w stream) *streamHistory {
	h := &streamHistory{stream: w, cleanedUp: make(map[string]time.Duration)}
	bubble.Play(t, func(s *bubble.Scene) {
		s.Servers[0].SetScriptTime(w.scriptTime)
		s.Servers[0].SetHandshakeTime(w.handshake)
		on := stage{dice: dice{rand.New(rand.NewPCG(w.seed, 4))}, server: s.Servers[0], roundTrip: w.roundTrip}
		lease, ackTimeout := streamLease, streamAckTimeout
		if w.troubles != nil {
			lease, ackTimeout = 30*time.Second, slowAckTimeout
		}
		opts := []holdfast.Option{holdfast.WithLease(lease), holdfast.WithLoadSheddingAbove(w.shedAbove)}
		if w.replicated {
			on.replica = s.Servers[0].AddReplica(usualLag(w.roundTrip))
			opts = append(opts, holdfast.WithReplicas(1, ackTimeout))
		}
		var clients []*holdfast.Client
		var kept []*holdfast.Hold
		for i := range w.clients {
			rdb := s.Dial(0, w.roundTrip, func(o *redis.Options) {
				o.ReadTimeout, o.ContextTimeoutEnabled = cmp.Or(w.readTimeout, 1500*ms), w.readTimeout == 0
				if w.handshake > 0 {
					bubble.WithTLS(o)
				}
			})
			rdb.AddHook(&h.replies)
			c := s.Client(rdb, opts...)
			if clients, on.links = append(clients, c), append(on.links, s.Link(c)); !w.isCold {
				hold, err := c.Lock(fmt.Sprint("kept-", i)).Lock(s.Ctx)
				require.NoError(s, err)
				kept = append(kept, hold)
			}
		}
		time.AfterFunc(w.eventAt(), func() {
			s.Servers[0].Stall(w.stall)
			for _, c := range clients {
				if w.newRoundTrip > 0 {
					s.Link(c).SetRoundTrip(w.newRoundTrip)
				}
			}
		})
		h.start = time.Now()
		h.recordCleanups(s.Servers[0])
		ctx, cancel := context.WithCancel(s.Ctx)
		var troubles sync.WaitGroup
		troubles.Go(func() {
			for _, tr := range w.troubles {
				if task.Sleep(time.Until(h.start.Add(tr.at)), ctx.Done()) {
					on.play(ctx, tr)
				}
			}
		})
		synctest.Wait() // for a trouble that begins at once
		h.offer(s.Ctx, func(client int, name string) primitive {
			if w.isPlain {
				return plainLock(s.Redis(clients[client]), name, w.replicated, w.kind.family != limiters)
			}
			return w.kind.open(clients[client], name, 1, time.Second)
		})
		cancel()
		troubles.Wait()
		for _, hold := range kept {
			if cause := context.Cause(hold.Context()); cause != nil {
				h.lost = cause
			}
		}
		for _, l := range on.links {
			h.connections += l.Connections()
		}
	})
	return h
}

// recordCleanups fills cleanedUp from now on.
func (h *streamHistory) recordCleanups(srv *server.Server) {
	srv.AfterCommand(func(command []string) {
		const words = 5 // EVALSHA, the hash, 1, the record's key and a sequence number
		if len(command) == words && strings.HasPrefix(server.Describe(command), "forget") {
			_, tagged, _ := strings.Cut(command[3], "{")
			name, _, _ := strings.Cut(tagged, "}")
			h.cleanedUp[name] = time.Since(h.start)
		}
	})
}

// offer makes the requests, and blocks until all have ended.
func (h *streamHistory) offer(ctx context.Context, open func(client int, name string) primitive) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // without a deadline
	defer time.AfterFunc(h.loadEnd()+30*time.Second, cancel).Stop()
	defer cancel()
	d := dice{rand.New(rand.NewPCG(h.seed, 2))}
	var requests sync.WaitGroup
	for at := time.Duration(0); at < h.loadEnd()+leadOut; at = time.Since(h.start) {
		v := &visit{limit: pick(d, h.limits...), arrived: at}
		p := open(d.IntN(h.clients), strconv.Itoa(len(h.visits)))
		if h.visits = append(h.visits, v); h.kind.name == "quota" { // it has no Wait
			v.deadline, v.wait = max(v.deadline, 2*v.wait), 0
		}
		requests.Go(func() { v.run(ctx, p, h.start) })
		time.Sleep(time.Duration(d.ExpFloat64() / h.rateAt(at) * float64(time.Second)))
	}
	requests.Wait()
}

func (v *visit) run(ctx context.Context, p primitive, start time.Time) {
	wait := blocking
	if v.wait > 0 {
		wait = v.wait
	} else if v.deadline > 0 {
		bound, cancel := context.WithTimeout(ctx, v.deadline)
		defer cancel()
		ctx = bound
	} else if v.hangUp > 0 {
		bound, cancel := context.WithCancel(ctx)
		defer cancel()
		defer time.AfterFunc(v.hangUp, cancel).Stop()
		ctx = bound
	}
	release, err := p.acquire(ctx, 1, wait)
	if v.err, v.returned = err, time.Since(start); err == nil && release != nil {
		v.releaseErr = release()
	}
	v.released = time.Since(start)
}

// String describes the stream, and what became of the requests of each quarter of a second.
func (h *streamHistory) String() string {
	const step = 250 * ms
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d clients, replicated %v, %v away, load %.2f, %d limits; at %v: stall %v, new round trip %v\n",
		h.kind.name, h.clients, h.replicated, h.roundTrip, h.load, len(h.limits), h.eventAt(), h.stall, h.newRoundTrip)
	if h.troubles != nil {
		fmt.Fprintf(&b, "%.0f per second, shed above %d, cold %v, handshake %v, %d connections, %+v; %v\nserved, in %% of the requests of each second:",
			h.load*h.capacity(), h.shedAbove, h.isCold, h.handshake, h.connections, h.limits, h.troubles)
		for at := time.Duration(0); at < h.loadEnd(); at += time.Second {
			fmt.Fprintf(&b, " %.0f", 100*h.servedShareOfOffered(at, at+time.Second))
		}
		return b.String() + "\n"
	}
	b.WriteString("served, in % of the capacity / useful time of the server, in % / median time in ms:")
	for at := time.Duration(0); at < h.loadEnd()+leadOut; at += step {
		fmt.Fprintf(&b, " %.0f/%.0f/%d", 100*h.servedShare(at, at+step), 100*h.usefulShare(at, at+step), h.median(at, at+step).Milliseconds())
	}
	return b.String() + "\n"
}
