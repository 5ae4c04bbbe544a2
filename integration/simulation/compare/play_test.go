package compare

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/compare/call"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
)

// A run has a warm-up, a window in which it measures, and then usualWait more of the same load. So the last calls of the
// window have as much competition as the others.
const warmUp = time.Second

// A version makes clients of one version of holdfast.
type version func(rdb *redis.Client, poll time.Duration) (call.Client, error)

// run is one load, played with one version and one seed.
type run struct {
	load
	scene   *bubble.Scene
	fleet   map[int]call.Client // by index
	window  *window
	callers sync.WaitGroup
}

// play returns the figures of each group of l. It fails if a call has another error than a busy name.
func play(t *testing.T, l load, v version, seed uint64) map[group]figures {
	r := &run{load: l, fleet: make(map[int]call.Client)}
	bubble.Play(t, func(s *bubble.Scene) {
		r.scene = s
		r.setUp(v)
		r.window = newWindow(time.Now().Add(warmUp), l.groups())
		s.Servers[0].AfterCommand(r.window.countScript)
		for i, st := range l.streams() {
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			if st.workers > 0 {
				r.startWorkers(st, random)
			} else {
				r.callers.Go(func() { r.arriveAtRandom(st, random) })
			}
		}
		r.callers.Wait()
	})
	return r.window.figures()
}

func (r *run) setUp(v version) {
	s := r.scene
	connect := func(i int) {
		user := server.WithoutChannels
		if r.channels.has(i) {
			user = server.WithChannels
		}
		c, err := v(s.Dial(0, bubble.RoundTrip, user.LogIn), r.poll)
		require.NoError(s, err)
		s.Cleanup(func() { assert.NoError(s, c.Close()) })
		r.fleet[i] = c
	}
	for i := range r.clients {
		connect(i)
	}
	if r.guest.name != "" {
		connect(guestIndex)
	}
	if r.kind == call.Semaphore || r.kind == call.Expirable {
		for _, key := range r.keys() {
			require.NoError(s, s.Admin.Set(s.Ctx, key, cmp.Or(r.permits, 1), 0).Err())
		}
	}
}

func (r *run) isOver() bool { return r.window.hasEndedFor(usualWait) || r.scene.Failed() }

// arriveAtRandom starts the calls of st, and blocks until the last has started.
func (r *run) arriveAtRandom(st stream, random *rand.Rand) {
	keys := r.keys()
	for !r.isOver() {
		time.Sleep(time.Duration(random.ExpFloat64() / st.rate * float64(time.Second)))
		client := r.drawClient(st, random)
		names := keys
		if st.kind != call.Multi {
			names = []string{keys[random.IntN(len(keys))]}
		}
		hold := r.traffic.drawHold(random)
		r.callers.Go(func() { r.call(st, client, names, hold) })
	}
}

// startWorkers starts callers that never pause. They begin at random times, because names that are released in step
// would favor a multi lock.
func (r *run) startWorkers(st stream, seeds *rand.Rand) {
	for _, key := range r.keys() {
		for i := range st.workers * r.clients {
			random := rand.New(rand.NewPCG(seeds.Uint64(), 0))
			r.callers.Go(func() {
				time.Sleep(time.Duration(random.Int64N(int64(warmUp / 2))))
				for !r.isOver() {
					r.call(st, i%r.clients, []string{key}, r.traffic.drawHold(random))
				}
			})
		}
	}
}

// call makes one call with the client of the given index, and records it if it begins in the window.
func (r *run) call(st stream, client int, names []string, hold time.Duration) {
	of := r.groupOf(st, client)
	isMeasured := r.window.admit(of)
	began := time.Now()
	var grantedAt time.Time
	err := r.fleet[client].Do(r.scene.Ctx, call.Call{Kind: st.kind, Names: names, Wait: st.wait}, func() {
		grantedAt = time.Now()
		time.Sleep(hold)
	})
	assert.NoError(r.scene, err)
	if st.workers > 0 && time.Since(began) == 0 {
		r.scene.Error("a call was refused without waiting, so its worker would stop the clock")
	}
	switch {
	case !isMeasured:
	case grantedAt.IsZero():
		r.window.recordRefusal(of, time.Since(began))
	default:
		r.window.recordGrant(of, grantedAt.Sub(began))
	}
}
