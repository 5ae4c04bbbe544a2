package lock

import "testing"

func TestTicketLifecycle(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name: "a ticket is kept across heartbeats and notifications",
			steps: []step{
				{"lock a kind=fair", "acquire #2 w1 30s ticket=#1 join=#1", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply busy", "", "claim=none waiters=[write:blocking:waiting]", ""},
				{"sleep 4999ms", "", "claim=none waiters=[write:blocking:waiting]", ""},
				{"sleep 1ms", "acquire #3 w1 30s ticket=#1 refresh=#1", "claim=none waiters=[write:blocking:waiting]", ""},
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
				{"lock b kind=fair", "acquire #4 w2 30s ticket=#3 join=#3", "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", ""},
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
				{"cancel a", "dequeue remove=#1", "claim=none dequeue=[write:blocking:canceled]", "lock a: canceled"},
				{"reply timeout", "dequeue remove=#1", "claim=none dequeue=[write:blocking:canceled]", ""},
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
				{"reply ok", "dequeue remove=#1", "claim=none dequeue=[write:blocking:canceled]", ""},
			},
		},
		{
			name:  "an attempt without a reply leaves the claim none, and is retried with its batch",
			given: "lock a kind=fair; reply busy; lock b kind=fair",
			steps: []step{
				{"reply timeout", "acquire #5 w1 30s ticket=#1 join=#3", "claim=none waiters=[write:blocking:waiting write:blocking:waiting]", ""},
				{"reply busy", "", "claim=none waiters=[write:blocking:waiting write:blocking:waiting]", ""},
			},
		},
		{
			name:  "a ticket is dequeued again once a delayed attempt can no longer create it",
			given: "lock a kind=fair; reply timeout; reply busy",
			steps: []step{
				{"cancel a", "dequeue remove=#1", "claim=none dequeue=[write:blocking:canceled]", "lock a: canceled"},
				{"reply ok", "", "claim=none", ""},
				{"sleep 30249ms", "", "claim=none", ""},
				{"sleep 1ms", "dequeue remove=#1", "claim=none dequeue=[write:blocking:canceled]", ""},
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
				{"reply not-replicated", "dequeue remove=#1", "claim=none dequeue=[write:blocking:undoing]", ""},
				{"reply ok", "", "claim=none", "lock a: ErrNotReplicated"},
			},
		},
		{
			name:  "an uncertain claim is released before a ticket is taken",
			given: "lock a; cancel a; lock b kind=fair",
			steps: []step{
				{"reply timeout", "release #1", "claim=uncertain(maybe released) waiters=[write:blocking:waiting]", ""},
				{"reply ok", "acquire #3 w1 30s ticket=#2 join=#2", "claim=none waiters=[write:blocking:waiting]", ""},
			},
		},
	})
}

func TestFairTicketsChangeInBatches(t *testing.T) {
	const (
		one   = "claim=none waiters=[write:blocking:waiting]"
		two   = "claim=none waiters=[write:blocking:waiting write:blocking:waiting]"
		three = "claim=none waiters=[write:blocking:waiting write:blocking:waiting write:blocking:waiting]"
		// Tickets #1, #3 and #4 are in Redis.
		queued = "lock a kind=fair; lock b kind=fair; lock c kind=fair; reply busy; reply busy"
	)
	runScenarios(t, []scenario{
		{
			name:  "newcomers share a command, and so do heartbeats",
			given: "lock a kind=fair; lock b kind=fair; lock c kind=fair",
			steps: []step{
				{"reply busy", "acquire #5 w1 30s ticket=#1 join=#3,#4", three, ""},
				{"reply busy", "", three, ""},
				{"sleep 5s", "acquire #6 w1 30s ticket=#1 refresh=#1,#3,#4", three, ""},
			},
		},
		{
			name:  "the next attempt removes the tickets of callers that have left",
			given: queued + "; notify #1; cancel a; cancel b",
			steps: []step{
				{"reply busy", "acquire #7 w1 30s ticket=#4 remove=#1,#3", one + " dequeue=[write:blocking:canceled write:blocking:canceled]", ""},
				{"reply busy", "", one, ""},
			},
		},
		{
			name:  "one dequeue removes the last tickets",
			given: queued + "; notify #1; cancel a; cancel b; cancel c",
			steps: []step{
				{"reply busy", "dequeue remove=#1,#3,#4", "claim=none dequeue=[write:blocking:canceled write:blocking:canceled write:blocking:canceled]", ""},
			},
		},
		{
			name:  "a missing ticket is replaced at the end of the queue",
			given: queued + "; notify #1",
			steps: []step{
				{"reply busy missing=#1", "acquire #8 w1 30s ticket=#3 refresh=#3,#4 join=#7", three, ""},
			},
		},
		{
			name:  "the line follows Redis if another of its tickets is first",
			given: queued + "; notify #1",
			steps: []step{
				{"reply busy head=#4", "acquire #7 w1 30s ticket=#4", three, ""},
			},
		},
		{
			name:  "a waiter whose deadline is near gives up its ticket, and returns at its deadline",
			given: "lock h kind=fair; reply ok; sleep 10ms; lock a kind=fair deadline=1s; lock b kind=fair; reply busy; reply busy; unlock h; reply ok; reply busy",
			steps: []step{
				{"sleep 979ms", "", two, ""},
				{"sleep 1ms", "acquire #8 w1 30s ticket=#5 remove=#3", two + " dequeue=[write:blocking:waiting]", ""},
				{"reply busy", "", two, ""},
				{"sleep 20ms", "", one, "lock a: deadline"},
			},
		},
		{
			name:  "it queues again if the others leave",
			given: "lock h kind=fair; reply ok; sleep 10ms; lock a kind=fair deadline=1s; lock b kind=fair; reply busy; reply busy; unlock h; reply ok; reply busy; sleep 980ms; reply busy",
			steps: []step{
				{"cancel b", "acquire #10 w1 30s ticket=#9 remove=#5 join=#9", one + " dequeue=[write:blocking:canceled]", "lock b: canceled"},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
		{
			name:  "it moves its ticket to the end of the queue, once, if no local caller waits behind it",
			given: "lock h kind=fair; reply ok; sleep 10ms; lock a kind=fair deadline=1s; reply busy; unlock h; reply ok; reply busy",
			steps: []step{
				{"sleep 979ms", "", one, ""},
				{"sleep 1ms", "acquire #6 w1 30s ticket=#3 requeue", one, ""},
				{"reply busy", "", one, ""},
				{"sleep 19ms", "", one, ""},
				{"notify #3", "acquire #7 w1 30s ticket=#3", one, ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
	})
}
