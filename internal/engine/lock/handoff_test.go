package lock

import (
	"testing"
)

func TestGrantGoesToAWaiterThatCanUseIt(t *testing.T) {
	const held = "claim=owned(w1 r0) grants=[write:active]"
	// After this, holds take 4 ms, so a waiter needs 8 ms.
	const measured = "lock h; reply ok; lock first; sleep 4ms; unlock h; reply ok"
	runScenarios(t, []scenario{
		{
			name:  "the caller for which the acquire was sent has left",
			given: "lock a; lock b; cancel a",
			steps: []step{{"reply ok", "", held, "lock b: ok"}},
		},
		{
			name:  "another owner needs a handoff, because the holder ID must name it",
			given: "lock a owner=1; lock b owner=2; cancel a",
			steps: []step{{"reply ok", "handoff #1 to=2#2 w1 30s", "claim=owned(unsynced)" + oneWaits, ""}},
		},
		{
			name:  "so does a caller that wants a longer lease",
			given: "lock a; lock b lease=1m; cancel a",
			steps: []step{{"reply ok", "handoff #1 to=#2 w1 1m0s", "claim=owned(unsynced)" + oneWaits, ""}},
		},
		{
			name:  "one that wants a shorter lease needs a release",
			given: "lock a; lock b lease=1s; cancel a",
			steps: []step{{"reply ok", "release #1", "claim=uncertain" + oneWaits, ""}},
		},
		{
			name:  "a waiter whose deadline is near is passed over",
			given: measured + "; lock a deadline=5ms; lock b; sleep 4ms",
			steps: []step{
				{"unlock first", "update #1 w1 30s", held + " waiters=[write:blocking:waiting] pending=[release]", "lock b: ok"},
				{"sleep 1ms", "", held + " pending=[release]", "lock a: deadline"},
			},
		},
		{
			name:  "unless nobody else waits",
			given: measured + "; lock a deadline=5ms; sleep 4ms",
			steps: []step{{"unlock first", "update #1 w1 30s", held + " pending=[release]", "lock a: ok"}},
		},
		{
			name:  "or it has more than a quarter of its time left",
			given: measured + "; lock a deadline=6ms; lock b; sleep 4ms",
			steps: []step{{"unlock first", "update #1 w1 30s", held + " waiters=[write:blocking:waiting] pending=[release]", "lock a: ok"}},
		},
		{
			name:  "or only Wait limits it",
			given: measured + "; lock a wait=5ms; lock b; sleep 4ms",
			steps: []step{{"unlock first", "update #1 w1 30s", held + " waiters=[write:blocking:waiting] pending=[release]", "lock a: ok"}},
		},
	})
}

func TestFencedLockPassesWithOneAcquire(t *testing.T) {
	const passing = "claim=owned(w1 r0) waiters=[write:blocking:waiting] pending=[release]"
	const given = "lock a kind=fenced; reply ok; lock b kind=fenced"
	runScenarios(t, []scenario{
		{
			name:  "it confirms the release",
			given: given,
			steps: []step{
				{"unlock a", "acquire #1 w1 30s", passing, ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock b: ok; unlock a: ok"},
			},
		},
		{
			name:  "it reports a loss",
			given: given + "; unlock a",
			steps: []step{
				{"reply not-held", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", "loss logged; unlock a: ErrLost"},
			},
		},
		{
			name:  "after a failure the lock is released",
			given: given + "; unlock a",
			steps: []step{
				{"reply not-replicated", "release #1", "claim=uncertain pending=[release rollback]", ""},
			},
		},
		{
			name:  "after a longer lease it is released, or the next holder would inherit the TTL",
			given: "lock a kind=fenced lease=1h; reply ok; lock b kind=fenced",
			steps: []step{{"unlock a", "release #1", "claim=uncertain waiters=[write:blocking:waiting] pending=[release]", ""}},
		},
		{
			name:  "after the time slice it is released",
			given: given + "; sleep 11ms",
			steps: []step{{"unlock a", "release #1", "claim=uncertain waiters=[write:blocking:waiting] pending=[release]", ""}},
		},
	})
}
