package lock

import "testing"

// In these scenarios a time slice lasts 10 ms.

const (
	oneWaits     = " waiters=[write:blocking:waiting]"
	twoWait      = " waiters=[write:blocking:waiting write:blocking:waiting]"
	heldByOne    = "claim=owned(w1 r0) grants=[write:active]"
	passingToOne = "claim=owned(unsynced)" + oneWaits + " pending=[release]"
	releasingOne = "claim=uncertain" + oneWaits + " pending=[release]"
)

// backlogOf returns the events after which a holds the lock, and b has waited longer than a time slice.
func backlogOf(optionsOfA, optionsOfB string) string {
	return "lock a " + optionsOfA + "; lock b " + optionsOfB + "; sleep 11ms; reply ok"
}

func TestPlainLockPassesWithOneCommand(t *testing.T) {
	backlog := backlogOf("lease=10s", "lease=10s")
	passing := backlog + "; unlock a"
	runScenarios(t, []scenario{
		{
			name:  "the reply confirms the release and the next hold",
			given: backlog,
			steps: []step{
				{"unlock a", "handoff #1 to=#2 w1 10s", passingToOne, ""},
				{"reply ok", "", heldByOne, "lock b: ok; unlock a: ok"},
			},
		},
		{
			name:  "the next lease may be longer",
			given: backlogOf("", "lease=1m"),
			steps: []step{{"unlock a", "handoff #1 to=#2 w1 1m0s", passingToOne, ""}},
		},
		{
			name:  "a missing key is a loss",
			given: passing,
			steps: []step{{"reply not-held", "acquire #3 w1 10s", "claim=none" + oneWaits, "loss logged; unlock a: ErrLost"}},
		},
		{
			name:  "a try waits for the reply",
			given: passing,
			steps: []step{
				{"try c", "", "claim=owned(unsynced) waiters=[write:blocking:waiting write:try-once:waiting] pending=[release]", ""},
				{"reply ok", "", heldByOne, "lock b: ok; try c: ErrNotAcquired; unlock a: ok"},
			},
		},
		{
			name:  "and fails even if the next hold ends at once",
			given: passing + "; try c",
			steps: []step{{"reply ok + unlock b", "release #2", "claim=uncertain pending=[release]", "lock b: ok; try c: ErrNotAcquired; unlock a: ok"}},
		},
		{
			name:  "if the backlog is canceled, Unlock waits for the release",
			given: passing + "; cancel b",
			steps: []step{
				{"reply ok", "release #2", "claim=uncertain pending=[release]", ""},
				{"reply ok", "", "claim=none", "unlock a: ok"},
			},
		},
		{
			name:  "also if its caller has yet to notice that",
			given: passing,
			steps: []step{{"reply ok canceled=b", "release #2", "claim=uncertain pending=[release]", "lock b: canceled"}},
		},
		{
			name:  "the next of the backlog replaces a canceled caller",
			given: "lock a lease=10s; lock b lease=10s; lock c lease=10s; sleep 11ms; reply ok; unlock a; cancel b",
			steps: []step{{"reply ok", "", heldByOne, "lock c: ok; unlock a: ok"}},
		},
		{
			name:  "so does a new caller",
			given: passing + "; lock c lease=10s; cancel b",
			steps: []step{{"reply ok", "", heldByOne, "lock c: ok; unlock a: ok"}},
		},
		{
			name:  "but not an owner, whom the holder ID must name",
			given: passing + "; lock c lease=10s owner=c; cancel b",
			steps: []step{{"reply ok", "release #2", releasingOne, ""}},
		},
		{
			name:  "nobody enters after ForceUnlock",
			given: passing + "; force",
			steps: []step{
				{"reply ok", "release #2", releasingOne, ""},
				{"reply not-held", "acquire #3 w1 10s", "claim=none" + oneWaits, "unlock a: ok"},
			},
		},
		{
			name:  "nor if it has removed the previous holder ID first",
			given: passing + "; force #1",
			steps: []step{{"reply not-held", "acquire #3 w1 10s", "claim=none" + oneWaits, "loss logged; unlock a: ErrLost"}},
		},
		{
			name:  "nobody enters after a hook's retry, which still confirms the previous hold",
			given: passing,
			steps: []step{
				{"reply ok hook=retried", "release #2", releasingOne, ""},
				{"reply not-held", "acquire #3 w1 10s", "claim=none" + oneWaits, "unlock a: ok"},
			},
		},
		{
			name:  "nobody enters after Close",
			given: passing + "; close",
			steps: []step{{"reply ok", "release #2", "claim=uncertain pending=[release]", ""}},
		},
		{
			name:  "nobody enters within a minimum hold time",
			given: backlogOf("lease=10s minhold=1s", "lease=10s"),
			steps: []step{{"unlock a", "release #1 reserve=1s", releasingOne, ""}},
		},
		{
			name:  "nobody enters after the lease",
			given: passing + "; sleep 10s",
			steps: []step{{"reply ok", "release #2", releasingOne, ""}},
		},
	})
}

func TestFailedHandoffIsFollowedByTheRelease(t *testing.T) {
	passing := backlogOf("lease=10s", "lease=10s") + "; unlock a"
	released := step{"reply ok", "acquire #3 w1 10s", "claim=none" + oneWaits, "unlock a: ok"}
	var scenarios []scenario
	for _, reply := range []string{"timeout", "not-sent", "rejected", "deadline-passed", "superseded"} {
		scenarios = append(scenarios, scenario{reply, passing, []step{{"reply " + reply, "release #2", releasingOne, ""}, released}})
	}
	runScenarios(t, scenarios)
}

// queueOf returns the events after which a holds the lock, and b has just begun to wait.
func queueOf(optionsOfA, optionsOfB string) string {
	return "lock a " + optionsOfA + "; reply ok; lock b " + optionsOfB
}

func TestPlainLockPassesToAnyCaller(t *testing.T) {
	var scenarios []scenario
	for name, c := range map[string]struct{ given, command string }{
		"fixed leases":              {queueOf("lease=10s", "lease=10s"), "handoff #1 to=#2 w1 10s"},
		"a renewed hold is next":    {queueOf("lease=10s", ""), "handoff #1 to=#2 w1 30s"},
		"an owner is next":          {queueOf("", "owner=b"), "handoff #1 to=b#2 w1 30s"},
		"an owner holds":            {queueOf("owner=a", ""), "handoff #1 to=#2 w1 30s"},
		"owners with fixed leases":  {queueOf("owner=a lease=10s", "owner=b lease=10s"), "handoff #1 to=b#2 w1 10s"},
		"the owner has re-entered":  {queueOf("owner=a", "owner=b") + "; lock inner owner=a; unlock inner", "handoff #1 to=b#2 w1 30s"},
		"an owner has got the lock": {"lock first; reply ok; lock a owner=a; unlock first; reply ok; lock b", "handoff #2 to=#3 w1 30s"},
	} {
		scenarios = append(scenarios, scenario{name, c.given, []step{
			{"unlock a", c.command, passingToOne, ""},
			{"reply ok", "", heldByOne, "lock b: ok; unlock a: ok"},
		}})
	}
	runScenarios(t, scenarios)
}

func TestFourthHandoffNeedsABacklogWithoutAnOwner(t *testing.T) {
	// d is the third caller to get the lock by a handoff, and e is next.
	third := func(optionsOfE, pause string) string {
		return "lock a lease=10s; lock b lease=10s; lock c lease=10s; lock d lease=10s; lock e lease=10s " + optionsOfE + pause +
			"; reply ok; unlock a; reply ok; unlock b; reply ok; unlock c; reply ok"
	}
	released := []step{{"unlock d", "release #4", releasingOne, ""}}
	runScenarios(t, []scenario{
		{"a wait of one slice", third("", "; sleep 10ms"), released},
		{"an owner", third("owner=e", "; sleep 11ms"), released},
		{"a backlog", third("", "; sleep 11ms"), []step{{"unlock d", "handoff #4 to=#5 w1 10s", passingToOne, ""}}},
		{
			"the next turn has three again",
			third("", "") + "; unlock d; reply ok; reply ok; lock f lease=10s",
			[]step{{"unlock e", "handoff #5 to=#6 w1 10s", passingToOne, ""}},
		},
	})
}

// Such a caller would miss its deadline, while callers of other clients could use the lock.
func TestNoEarlyHandoffToACallerWhoseDeadlineIsNear(t *testing.T) {
	// The hold takes 4 ms. A deadline is near in the last quarter of the caller's time.
	next := func(options string) string { return queueOf("lease=10s", options) + "; sleep 4ms" }
	released := []step{{"unlock a", "release #1", releasingOne, ""}}
	runScenarios(t, []scenario{
		{"a fixed lease", next("lease=10s deadline=5ms"), released},
		{"an owner", next("owner=b deadline=5ms"), released},
		{"enough time", next("lease=10s deadline=13ms"), []step{{"unlock a", "handoff #1 to=#2 w1 10s", passingToOne, ""}}},
		{
			name:  "a backlog is served all the same",
			given: backlogOf("lease=10s", "lease=10s deadline=16ms") + "; sleep 4ms",
			steps: []step{{"unlock a", "handoff #1 to=#2 w1 10s", passingToOne, ""}},
		},
		{
			name:  "a confirmed early handoff isn't wasted if the deadline has come near meanwhile",
			given: next("lease=10s deadline=8ms") + "; unlock a; sleep 3ms",
			steps: []step{{"reply ok", "", heldByOne, "lock b: ok; unlock a: ok"}},
		},
	})
}

// A failover may have lost only the handoff. Redis then has the previous holder ID, which would block the name for its lease.
func TestLossAfterAHandoffIsFollowedByARelease(t *testing.T) {
	runScenarios(t, []scenario{{
		name:  "an update finds the loss",
		given: queueOf("owner=a", "owner=b") + "; unlock a; reply ok; extend b lease=1m",
		steps: []step{
			{"reply not-held", "release #2", "claim=uncertain", "extend b: ErrLost; loss logged"},
			{"reply ok", "", "claim=none", ""},
		},
	}})
}

func TestRenewedHoldsPassInMemoryAgainAfterAnOwner(t *testing.T) {
	runScenarios(t, []scenario{{
		name:  "the holder ID names no owner",
		given: queueOf("owner=a", "") + "; unlock a; reply ok; lock c",
		steps: []step{{"unlock b", "update #2 w1 30s", heldByOne + " pending=[release]", "lock c: ok"}},
	}})
}

func TestCallerThatNeedsARelease(t *testing.T) {
	var scenarios []scenario
	for name, given := range map[string]string{
		"the slice has ended":         backlogOf("lease=10s", "lease=10s") + "; sleep 11ms",
		"a try has no slice":          "try a lease=10s; lock b lease=10s; sleep 11ms; reply ok",
		"a shorter lease is next":     backlogOf("lease=10s", "lease=9s"),
		"the lease was extended":      backlogOf("lease=10s", "lease=10s") + "; extend a lease=1m; reply ok",
		"a minimum hold time is next": backlogOf("lease=10s", "lease=10s minhold=1s"),
		"a fenced lock is next":       backlogOf("lease=10s", "lease=10s kind=fenced"),
		"a fenced lock holds":         backlogOf("lease=10s kind=fenced", "lease=10s"),
		"the library holds":           backlogOf("owner=library", ""),
		"the library is next":         backlogOf("", "owner=library"),
		"a fenced owner is next":      backlogOf("", "kind=fenced owner=b"),
		"a fenced owner holds":        backlogOf("kind=fenced owner=a", ""),
		"a fenced lock after owner":   backlogOf("owner=a", "kind=fenced"),
	} {
		scenarios = append(scenarios, scenario{name, given, []step{{"unlock a", "release #1", releasingOne, ""}}})
	}
	runScenarios(t, scenarios)
}

func TestWriteLockPassesWithOneCommand(t *testing.T) {
	// The second reply is to the attempt that takes the ticket #3 for b and c.
	backlog := func(options string) string {
		return "lock a " + options + "; lock b " + options + "; lock c " + options + "; sleep 11ms; reply ok; reply busy"
	}
	const (
		passing   = "claim=owned(unsynced)" + twoWait + " pending=[release]"
		releasing = "claim=uncertain" + twoWait + " pending=[release]"
	)
	writers := backlog("kind=write")
	runScenarios(t, []scenario{
		{
			name:  "also if all deadlines are near",
			given: backlog("kind=write deadline=16ms") + "; sleep 4ms",
			steps: []step{{"unlock a", "handoff #2 w1 30s", passing, ""}},
		},
		{
			name:  "the ticket and its heartbeat stay",
			given: writers + "; sleep 5ms",
			steps: []step{
				{"unlock a", "handoff #2 w1 30s", passing, ""},
				{"reply ok", "", heldByOne + oneWaits, "lock b: ok; unlock a: ok"},
				{"sleep 4994ms", "", heldByOne + oneWaits, ""},
				{"sleep 1ms", "acquire #6 w2 30s ticket=#3", heldByOne + oneWaits, ""},
			},
		},
		{
			name:  "the acquire of the last writer removes the ticket",
			given: writers + "; unlock a; reply ok",
			steps: []step{
				{"unlock b", "release #2", releasingOne, ""},
				{"reply ok", "acquire #6 w1 30s ticket=#3", "claim=none" + oneWaits, "unlock b: ok"},
			},
		},
		{
			name:  "also if it has become the last during the handoff",
			given: writers + "; unlock a; cancel c",
			steps: []step{{"reply ok", "release #2", releasingOne, ""}},
		},
		{
			name:  "after a loss, the writers don't wait for their heartbeat",
			given: writers + "; unlock a",
			steps: []step{{"reply not-held", "acquire #6 w1 30s ticket=#3", "claim=none" + twoWait, "loss logged; unlock a: ErrLost"}},
		},
		{
			name:  "it passes after a read inside the write",
			given: writers + "; lock r kind=shared in=a; unlock r",
			steps: []step{{"unlock a", "handoff #2 w1 30s", passing, ""}},
		},
		{
			name:  "but not after a downgrade",
			given: writers + "; lock r kind=shared in=a; unlock a; reply ok",
			steps: []step{{"unlock r", "release #2", releasing, ""}},
		},
		{
			name:  "nor without a backlog",
			given: "lock a kind=write; lock b kind=write; lock c kind=write; sleep 10ms; reply ok; reply busy",
			steps: []step{{"unlock a", "release #2", releasing, ""}},
		},
		{
			name:  "nor to an owner",
			given: "lock a kind=write; lock b kind=write owner=b; lock c kind=write; sleep 11ms; reply ok; reply busy",
			steps: []step{{"unlock a", "release #2", releasing, ""}},
		},
		{
			name:  "the longer lease of a waiting reader doesn't matter",
			given: backlog("kind=write lease=10s") + "; lock r kind=shared; reply busy",
			steps: []step{{
				"unlock a", "handoff #2 w1 10s",
				"claim=owned(unsynced) waiters=[write:blocking:waiting write:blocking:waiting read:blocking:waiting] pending=[release]", "",
			}},
		},
	})
}
