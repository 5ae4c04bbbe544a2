package replicas

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// meetsSuccessor returns a client that has heard three sentinels name the address p, is idle for the given time, and then
// meets the successor of that primary, which has no replica.
func meetsSuccessor(t *testing.T, idle time.Duration) *bench {
	b := newBench(t, 0)
	b.surveyed(threeSentinels, 0)
	for range 10 {
		b.pass(time.Second)
		b.counts(0)
	}
	b.pass(idle)
	b.observe(Batch{SentAt: b.now, RepliedAt: b.now, Need: b.Plan(b.now).Need, HasGrant: true, Count: b.successor()})
	b.is(Doubting, 1)
	return b
}

func TestClientThatHasMissedAFailoverHearsOfTheFailback(t *testing.T) {
	for name, test := range map[string]struct {
		messages []string
		want     Verdict
	}{
		"nobody is heard":                 {nil, Overheard},
		"they name the successor":         {[]string{hello("a", "q", 2), hello("b", "q", 2)}, Overheard},
		"they haven't followed yet":       {[]string{hello("a", "p", 1), hello("b", "p", 1)}, Overheard},
		"one names the old primary again": {[]string{hello("a", "q", 2), hello("b", "p", 3)}, Replaced},
	} {
		t.Run(name, func(t *testing.T) {
			b := meetsSuccessor(t, restTime)
			since := b.now
			b.pass(time.Second)
			require.Equal(t, test.want, b.hears(test.messages...)(since))
		})
	}
}

func TestSentinelsThatStopDoNotProlongASuspectedFailback(t *testing.T) {
	b := meetsSuccessor(t, restTime)
	require.Nil(t, b.survey, "it would make them witnesses")
	began := b.now
	b.now = began.Add(overhearTime - 1)
	require.False(t, b.mayLower(b.now, b.hears(threeSentinels...)))
	b.now = began.Add(overhearTime)
	require.True(t, b.mayLower(b.now, b.hears()))
}

func TestSuspectedFailbackExpires(t *testing.T) {
	b := meetsSuccessor(t, restTime)
	b.pass(retirementTime)
	require.Nil(t, b.hears(hello("a", "p", 2)))
}

func TestClientInUseSuspectsNoFailback(t *testing.T) {
	b := meetsSuccessor(t, time.Second)
	require.Nil(t, b.hears())
}

func TestPrimaryBetweenAFailoverAndItsFailbackIsRetiredUnseen(t *testing.T) {
	b := newUncounted(t)
	b.sees(b.oldPrimary(follower("promoted", 0)))
	b.pass(time.Minute)
	b.sees(b.parsed("master_replid:third\nmaster_replid2:second"))
	require.True(t, b.Plan(b.now).Counts, "a batch without a count could reach it")
	require.Equal(t, Retired, b.admission(b.successor()))
}
