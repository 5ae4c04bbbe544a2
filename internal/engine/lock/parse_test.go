package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// The reply is only the server time. The key expires at the command's deadline at the latest, and so must the hold.
func TestLeaseOfADelayedAcquireEndsAtItsDeadline(t *testing.T) {
	acquire := &command{kind: cmdAcquire, args: Args{Lease: 30 * time.Second, Deadline: 100_000}}
	for now, ttl := range map[int64]time.Duration{60_000: 30 * time.Second, 70_000: 30 * time.Second, 99_000: time.Second} {
		require.Equal(t, result{code: codeOK, serverTime: serverMillis(now), ttl: ttl}, acquire.parseReply(script.Reply{Val: now}))
	}
}

func TestEachKindOfReplyIsParsed(t *testing.T) {
	const (
		ok, busy, isString = int64(codeOK), int64(codeBusy), int64(codeString)
		zero, one, second  = int64(0), int64(1), int64(1000)
		s                  = time.Second
	)
	front := sched.Status{Place: sched.Front}
	for name, c := range map[string]struct {
		kind  commandKind
		line  lineID
		reply []any
		want  result
	}{
		"a token":        {cmdAcquire, lineExclusive, []any{ok, zero, second, one}, result{code: codeOK, ttl: s, token: 1}},
		"a writer waits": {cmdUpdate, 0, []any{ok, zero, second, zero, one}, result{code: codeOK, ttl: s, writerWaits: true}},
		"busy": {
			cmdAcquire, lineExclusive,
			[]any{busy, zero, second, "a:b", "1,0,0,0"},
			result{code: codeBusy, ttl: s, heldFor: s, holderID: "a:b", clients: front},
		},
		"behind a writer": {
			cmdAcquire, lineReaders,
			[]any{busy, zero, second, 2 * second, one, "a:b"},
			result{code: codeBusy, ttl: s, heldFor: 2 * s, holderID: "a:b", writerWaits: true},
		},
		"behind a writer of a free lock": {
			cmdAcquire, lineReaders,
			[]any{busy, zero, second, zero, one},
			result{code: codeBusy, ttl: s, heldFor: s, writerWaits: true},
		},
		"fair": {
			cmdAcquire, lineFair,
			[]any{busy, zero, second, "", "a:b", []any{"c:d"}},
			result{code: codeBusy, ttl: s, heldFor: s, head: "a:b", missing: []string{"c:d"}},
		},
		"another hash":        {cmdAcquire, lineExclusive, []any{busy, zero, -one, "f"}, result{code: codeWrongLayout, ttl: -1, heldFor: -1, holderID: "f"}},
		"a string is busy":    {cmdAcquire, lineExclusive, []any{isString, zero, second, ""}, result{code: codeBusy, ttl: s, heldFor: s, isString: true}},
		"a string isn't held": {cmdRelease, 0, []any{isString, zero}, result{code: codeNotHeld, isString: true}},
		"released":            {cmdRelease, 0, []any{ok, zero, one, "", "1,0,0,0"}, result{code: codeOK, subscribers: 1, clients: front}},
	} {
		sent := &command{kind: c.kind, line: &line{id: c.line}}
		require.Equal(t, c.want, sent.parseReply(script.Reply{Val: c.reply}), name)
	}
}
