package sched

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (f *fixture) meetSilentRival(key string) {
	f.FollowUp(Name{Key: key}.Queue(), Status{HasSilentRival: true}, nil)
}

func TestSilentRivalCausesPollsOnlyOnItsNameAndForTwoSeconds(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		firstPoll := func() time.Duration {
			f.ticket.Close()
			return f.nextPoll(Status{Place: Front})
		}
		f.meetSilentRival("another key")
		require.Equal(t, poll, firstPoll())
		f.meetSilentRival(name.Key)
		pass(2*time.Second - 1)
		require.Equal(t, quickPoll, firstPoll())
		pass(1)
		require.Equal(t, poll, firstPoll())
	})
}

func TestSilentRivalsOnManyNamesAreForgotten(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		const perSecond = 100
		for i := range 60 * perSecond {
			f.meetSilentRival(fmt.Sprint(i))
			require.LessOrEqual(t, len(f.refusals.rivals.until), 4*perSecond)
			pass(time.Second / perSecond)
		}
	})
}
