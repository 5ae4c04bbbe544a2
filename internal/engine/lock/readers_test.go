package lock

import "testing"

func TestReadersShareTheClaim(t *testing.T) {
	// a holds the lock, and an update is in flight.
	const busy = "lock a kind=shared; reply ok; extend a lease=1m"
	const blocked = "claim=owned(w0 r1) grants=[read:active] waiters=[read:blocking:waiting] pending=[extend]"
	runScenarios(t, []scenario{
		{
			name:  "one acquire asks for all that have gathered, with one ticket",
			given: "lock a kind=shared; reply busy; lock b kind=shared lease=1m; lock c kind=shared",
			steps: []step{
				{"notify name", "acquire #3 r3 1m0s ticket=#1", "claim=none waiters=[read:blocking:waiting read:blocking:waiting read:blocking:waiting]", ""},
				{"reply ok", "", "claim=owned(w0 r3) grants=[read:active read:active read:active]", "lock a: ok; lock b: ok; lock c: ok"},
			},
		},
		{
			name:  "those that arrive during the acquire join in memory",
			given: "lock a kind=shared; try b kind=shared",
			steps: []step{
				{"reply ok", "update #2 r2 30s", "claim=owned(w0 r1) grants=[read:active read:active]", "lock a: ok; try b: ok"},
			},
		},
		{
			name:  "but not if a writer waits",
			given: "lock a kind=shared; try b kind=shared",
			steps: []step{
				{"reply ok writer=waits", "acquire #3 r2 30s", "claim=owned(w0 r1) grants=[read:active] waiters=[read:try-once:waiting]", "lock a: ok"},
				{"reply busy", "", "claim=owned(w0 r1) grants=[read:active]", "try b: ErrNotAcquired"},
			},
		},
		{
			name:  "a reader doesn't wait for a command in flight",
			given: busy,
			steps: []step{{"lock b kind=shared", "", "claim=owned(w0 r1) grants=[read:active read:active] pending=[extend]", "lock b: ok"}},
		},
		{
			name:  "unless the last reply is older than a time slice",
			given: busy + "; sleep 10ms",
			steps: []step{{"lock b kind=shared", "", blocked, ""}},
		},
		{
			name:  "or an update has shown a writer",
			given: busy + "; reply ok writer=waits; extend a lease=1m",
			steps: []step{{"lock b kind=shared", "", blocked, ""}},
		},
		{
			name:  "or it has a fixed lease",
			given: busy,
			steps: []step{{"lock b kind=shared lease=1s", "", blocked, ""}},
		},
		{
			name:  "or a writer of this client waits",
			given: busy + "; lock w kind=write",
			steps: []step{
				{"lock b kind=shared", "", "claim=owned(w0 r1) grants=[read:active] waiters=[write:blocking:waiting read:blocking:waiting] pending=[extend]", ""},
			},
		},
		{
			name:  "or the release has been sent",
			given: "lock a kind=shared; reply ok; unlock a",
			steps: []step{{"lock b kind=shared", "", "claim=uncertain waiters=[read:blocking:waiting] pending=[release]", ""}},
		},
		{
			name:  "the claim passes to a waiting reader with one acquire, unless a writer has come",
			given: busy + "; lock b kind=shared lease=1s; unlock a",
			steps: []step{
				{"reply ok", "acquire #5 r1 1s ticket=#4", "claim=owned(w0 r1) waiters=[read:blocking:waiting] pending=[release]", "extend a: ok"},
				{"reply busy", "release #2", "claim=uncertain waiters=[read:blocking:waiting] pending=[release]", ""},
			},
		},
		{
			name:  "readers that leave don't starve one that waits",
			given: busy + "; lock b kind=shared lease=1s; extend a lease=2m",
			steps: []step{{"reply ok", "acquire #5 r2 1m0s ticket=#4", blocked, "extend a: ok"}},
		},
	})
}
