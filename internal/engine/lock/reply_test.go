package lock

import "testing"

func TestCommandThatChangedNothingIsDecidedAgain(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "acquire",
			given: "try a",
			steps: []step{
				{"reply deadline-passed", "acquire #2 w1 30s", "claim=none waiters=[write:try-once:waiting]", ""},
				{"reply superseded", "acquire #3 w1 30s", "claim=none waiters=[write:try-once:waiting]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "try a: ok"},
			},
		},
		{
			name:  "update",
			given: "lock a; reply ok; extend a lease=1m",
			steps: []step{
				{"reply deadline-passed", "update #1 w1 1m0s replicated", "claim=owned(w1 r0) grants=[write:active] pending=[extend]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "extend a: ok"},
			},
		},
	})
}
