package main

import (
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/integration/redisson"
)

const (
	replayClients = 3
	replayWait    = time.Second
	briefWork     = time.Millisecond
	// replayMargin is how long requests arrive before and after the measuring window, so that the first and the last
	// requests in the window have competition too.
	replayMargin = replayWait
)

// mix describes the requests for one name.
type mix struct {
	id, title string
	kind      redisson.Kind
	rate      float64       // requests of that kind per second
	reads     float64       // requests for the read lock per second
	work      time.Duration // zero means 1 to 3 ms
	lease     time.Duration // zero means that a lock is renewed
	permits   int64
	topology  topology
	withPlain bool // also play the schedule on a renewed plain lock
}

var mixes = []mix{
	{id: "lease-170", title: "170 with a lease", kind: redisson.Lock, rate: 170, lease: 10 * time.Second, withPlain: true},
	{id: "lease-330", title: "330 with a lease", kind: redisson.Lock, rate: 330, lease: 10 * time.Second, withPlain: true},
	{id: "writes-60", title: "300 reads, 60 writes", kind: redisson.WriteLock, rate: 60, reads: 300, withPlain: true},
	{id: "writes-200", title: "20 reads, 200 writes", kind: redisson.WriteLock, rate: 200, reads: 20, withPlain: true},
	{id: "writes-3", title: "500 reads, 3 writes, 10 ms each", kind: redisson.WriteLock, rate: 3, reads: 500, work: 10 * time.Millisecond},
	{id: "semaphore", title: "560 for 3 permits", kind: redisson.Semaphore, rate: 560, permits: 3},

	{id: "replica-free", title: "a free lock", topology: withReplica, kind: redisson.Lock, rate: 10, work: briefWork},
	{id: "replica-plain", title: "lock", topology: withReplica, kind: redisson.Lock, rate: 1200, work: briefWork},
	{id: "replica-lease", title: "lock with a lease", topology: withReplica, kind: redisson.Lock, rate: 400, work: briefWork, lease: 10 * time.Second},
	{id: "replica-fair", title: "fair lock", topology: withReplica, kind: redisson.FairLock, rate: 400, work: briefWork},
	{id: "replica-fenced", title: "fenced lock", topology: withReplica, kind: redisson.FencedLock, rate: 400, work: briefWork},
	{id: "replica-write", title: "write lock", topology: withReplica, kind: redisson.WriteLock, rate: 400, work: briefWork},
	{id: "replica-semaphore", title: "3 permits", topology: withReplica, kind: redisson.Semaphore, rate: 1200, work: briefWork, permits: 3},
}

// schedule returns the requests of a Poisson process, for the window and its margins. The seed is fixed.
func (m mix) schedule(window time.Duration) redisson.Schedule {
	s := redisson.Schedule{Name: m.id, Clients: replayClients, Permits: m.permits, MaxWait: replayWait, Lease: m.lease}
	random := rand.New(rand.NewPCG(1, 0))
	total := m.rate + m.reads
	gap := func() time.Duration { return time.Duration(random.ExpFloat64() / total * float64(time.Second)) }
	for at := gap(); at < window+2*replayMargin; at += gap() {
		r := redisson.Request{Arrival: at, Client: random.IntN(replayClients), Kind: m.kind, Work: m.work}
		if random.Float64() < m.reads/total {
			r.Kind = redisson.ReadLock
		}
		if r.Work == 0 {
			r.Work = time.Millisecond + time.Duration(random.Int64N(int64(2*time.Millisecond)))
		}
		s.Requests = append(s.Requests, r)
	}
	return s
}
