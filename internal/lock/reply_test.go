package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/script"
)

// The reply is only the server time. The key expires at the command's deadline at the latest, and so must the hold.
func TestLeaseOfADelayedAcquireEndsAtItsDeadline(t *testing.T) {
	acquire := &command{kind: cmdAcquire, args: Args{Lease: 30 * time.Second, Deadline: 100_000}}
	for now, ttl := range map[int64]time.Duration{60_000: 30 * time.Second, 70_000: 30 * time.Second, 99_000: time.Second} {
		require.Equal(t, result{code: codeOK, serverTime: serverMillis(now), ttl: ttl}, acquire.parseReply(script.Reply{Val: now}))
	}
}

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
