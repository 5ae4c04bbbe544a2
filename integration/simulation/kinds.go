package simulation

import (
	"slices"

	"github.com/holdfast-go/holdfast/integration/internal/history"
)

// kind is the primitive that a history tests.
type kind struct {
	name  string
	is    history.Kind // to the check
	names int          // number of names in use
	use   func(*actor) // acquires and releases once
	polls bool         // waiters poll
	// numbered means that commands have sequence numbers, and Redis keeps a record of the last one for a while.
	numbered    bool
	queues      bool // faults damage its queue of clients
	replication replication
	// backlog means that many callers of each client wait for short holds, so that the client passes the lock among them.
	backlog bool
	// owners means that most callers of a backlog have an explicit owner.
	owners bool
}

var kinds = []kind{
	{name: "lock", is: history.Lock, names: 1, use: (*actor).useLock, queues: true},
	{name: "spin", is: history.Lock, names: 1, use: (*actor).useSpinLock, polls: true},
	{name: "nonreentrant", is: history.Lock, names: 1, use: (*actor).useNonReentrantLock, queues: true},
	{name: "multi", is: history.Lock, names: 3, use: (*actor).useMultiLock, queues: true},
	{name: "fair", is: history.Fair, names: 1, use: (*actor).useFairLock},
	{name: "fenced", is: history.Fenced, names: 1, use: (*actor).useFencedLock, queues: true},
	{name: "rw", is: history.RW, names: 1, use: (*actor).useRWLock, queues: true},
	{name: "semaphore", is: history.Semaphore, names: 1, use: (*actor).useSemaphore, numbered: true, queues: true},
	{name: "expirable", is: history.Expirable, names: 1, use: (*actor).useExpirable, numbered: true, queues: true},
	{name: "latch", is: history.Latch, names: 1, use: (*actor).useLatch, numbered: true},
	{name: "limiter", is: history.Limiter, names: 1, use: (*actor).useLimiter, numbered: true, queues: true},
	{name: "backlog-lock", is: history.Lock, names: 1, use: (*actor).useLock, queues: true, backlog: true},
	{name: "backlog-owners", is: history.Lock, names: 1, use: (*actor).useLock, queues: true, backlog: true, owners: true},
	{name: "backlog-rw", is: history.RW, names: 1, use: (*actor).useRWLock, queues: true, backlog: true},
	{name: "replicated-lock", is: history.Lock, names: 1, use: (*actor).useLock, replication: strict},
	{name: "replicated-fair", is: history.Fair, names: 1, use: (*actor).useFairLock, replication: strict},
	{name: "replicated-fenced", is: history.Fenced, names: 1, use: (*actor).useFencedLock, replication: strict},
	{name: "replicated-rw", is: history.RW, names: 1, use: (*actor).useRWLock, replication: strict},
	{name: "replicated-expirable", is: history.Expirable, names: 1, use: (*actor).useExpirable, numbered: true, replication: strict},
	{name: "failover-lock", is: history.Lock, names: 1, use: (*actor).useLock, replication: promoted},
	{name: "failover-backlog", is: history.Lock, names: 1, use: (*actor).useLock, backlog: true, replication: promoted},
	{name: "failover-owners", is: history.Lock, names: 1, use: (*actor).useLock, backlog: true, owners: true, replication: promoted},
	{name: "failover-writers", is: history.RW, names: 1, use: (*actor).useRWLock, backlog: true, replication: promoted},
	{name: "failover-fair", is: history.Fair, names: 1, use: (*actor).useFairLock, replication: promoted},
	{name: "failover-fenced", is: history.Fenced, names: 1, use: (*actor).useFencedLock, replication: promoted},
	{name: "failover-rw", is: history.RW, names: 1, use: (*actor).useRWLock, replication: promoted},
	{name: "failover-expirable", is: history.Expirable, names: 1, use: (*actor).useExpirable, numbered: true, replication: promoted},
	{name: "degraded-lock", is: history.Lock, names: 1, use: (*actor).useLock, replication: degraded},
	{name: "degraded-semaphore", is: history.Semaphore, names: 1, use: (*actor).useSemaphore, numbered: true, replication: degraded},
}

// hasLeases reports whether clients renew what they acquire.
func (k kind) hasLeases() bool { return !k.numbered || k.is == history.Expirable }

func kindNames() (names []string) {
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// kindOf returns the kind with this name, or else the kind that the seed selects.
func kindOf(name string, seed uint64) kind {
	if i := slices.Index(kindNames(), name); i >= 0 {
		return kinds[i]
	}
	return kinds[seed%uint64(len(kinds))]
}
