package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/watchdog"
)

func TestFinalTryThatALocalHoldBlocksGivesUpItsTicket(t *testing.T) {
	s, now := newHoldTree(t, "a write"), time.Now()
	s.holds["a"].lease = &watchdog.Lease{}
	s.holds["a"].lease.Extend(now, time.Minute)
	w := &waiter{req: request{kind: &Kind{Queue: &Queue{}}}, mode: waitFinalTry, ticket: &ticket{id: "c:o:1"}, done: make(chan struct{})}
	s.entry.waiters = []*waiter{w}
	s.entry.admitLocked(now)
	<-w.done
	require.ErrorIs(t, w.err, errs.ErrNotAcquired)
	require.Empty(t, s.entry.waiters)
	require.Equal(t, []*waiter{w}, s.entry.active.tickets.toDequeue)
}

func TestTicketLifecycle(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name: "a ticket is kept across heartbeats and notifications",
			steps: []step{
				{"lock a kind=fair", "acquire #2 w1 30s ticket=#1", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply busy", "", "claim=none waiters=[write:blocking:waiting]", ""},
				{"sleep 4999ms", "", "claim=none waiters=[write:blocking:waiting]", ""},
				{"sleep 1ms", "acquire #3 w1 30s ticket=#1", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply busy", "", "claim=none waiters=[write:blocking:waiting]", ""},
				{"notify #1", "acquire #4 w1 30s ticket=#1", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
		{
			name:  "a notification during an attempt causes another attempt",
			given: "lock a kind=fair; reply busy; sleep 5s",
			steps: []step{
				{"notify #1", "", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply busy", "acquire #4 w1 30s ticket=#1", "claim=none waiters=[write:blocking:waiting]", ""},
			},
		},
		{
			name: "a single attempt takes no ticket",
			steps: []step{
				{"try a kind=fair", "acquire #1 w1 30s", "claim=none waiters=[write:try-once:waiting]", ""},
				{"reply busy", "", "claim=none", "try a: ErrNotAcquired"},
			},
		},
		{
			name:  "a waiter behind a local hold takes a ticket, and gets no handoff",
			given: "lock a kind=fair; reply ok",
			steps: []step{
				{"lock b kind=fair", "acquire #4 w2 30s ticket=#3", "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", ""},
				{"reply busy", "", "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", ""},
				{"unlock a", "release #2", "claim=uncertain waiters=[write:blocking:waiting] pending=[release]", ""},
			},
		},
		{
			name:  "a grant behind a local hold reveals its loss",
			given: "lock a kind=fair; reply ok; watch a; lock b kind=fair",
			steps: []step{
				{"reply ok", "update #4 w1 30s", "claim=owned(w2 r0) grants=[write:active]", "context a: ErrLost; lock b: ok; loss logged"},
			},
		},
		{
			name:  "a canceled waiter is dequeued until Redis replies",
			given: "lock a kind=fair; reply busy",
			steps: []step{
				{"cancel a", "dequeue ticket=#1", "claim=none dequeue=[write:blocking:canceled]", "lock a: canceled"},
				{"reply timeout", "dequeue ticket=#1", "claim=none dequeue=[write:blocking:canceled]", ""},
				{"reply ok", "", "claim=none", ""},
			},
		},
		{
			name:  "a rejected dequeue leaves the ticket to expire",
			given: "lock a kind=fair; reply busy; cancel a",
			steps: []step{
				{"reply rejected", "", "claim=none", ""},
			},
		},
		{
			name:  "a grant to a canceled waiter is released",
			given: "lock a kind=fair; cancel a",
			steps: []step{
				{"reply ok", "release #2", "claim=uncertain dequeue=[write:blocking:canceled]", ""},
				{"reply ok", "dequeue ticket=#1", "claim=none dequeue=[write:blocking:canceled]", ""},
			},
		},
		{
			name:  "an attempt without a reply leaves the claim none, and is retried first",
			given: "lock a kind=fair; reply busy; lock b kind=fair; notify #1",
			steps: []step{
				{"reply timeout", "acquire #5 w1 30s ticket=#3", "claim=none waiters=[write:blocking:waiting write:blocking:waiting]", ""},
				{"reply busy", "acquire #6 w1 30s ticket=#1", "claim=none waiters=[write:blocking:waiting write:blocking:waiting]", ""},
			},
		},
		{
			name:  "a ticket is dequeued again once a delayed attempt can no longer create it",
			given: "lock a kind=fair; reply timeout; reply busy",
			steps: []step{
				{"cancel a", "dequeue ticket=#1", "claim=none dequeue=[write:blocking:canceled]", "lock a: canceled"},
				{"reply ok", "", "claim=none", ""},
				{"sleep 30249ms", "", "claim=none", ""},
				{"sleep 1ms", "dequeue ticket=#1", "claim=none dequeue=[write:blocking:canceled]", ""},
				{"reply not-held", "", "claim=none", ""},
			},
		},
		{
			name:  "a stale grant is requested again without a release",
			given: "lock a kind=fair",
			steps: []step{
				{"reply ok ttl=1s", "acquire #3 w1 30s ticket=#1", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
		{
			name:  "a grant without enough replicas fails after the dequeue",
			given: "lock a kind=fair",
			steps: []step{
				{"reply not-replicated", "dequeue ticket=#1", "claim=none dequeue=[write:blocking:undoing]", ""},
				{"reply ok", "", "claim=none", "lock a: ErrNotReplicated"},
			},
		},
		{
			name:  "an uncertain claim is released before a ticket is taken",
			given: "lock a; cancel a; lock b kind=fair",
			steps: []step{
				{"reply timeout", "release #1", "claim=uncertain(maybe released) waiters=[write:blocking:waiting]", ""},
				{"reply ok", "acquire #3 w1 30s ticket=#2", "claim=none waiters=[write:blocking:waiting]", ""},
			},
		},
	})
}
