package replicas

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func hello(sentinel, primary string, epoch int) string {
	return fmt.Sprintf("10.0.0.9,26379,%s,9,mymaster,%s,1,%d", sentinel, primary, epoch)
}

// surveyed ends the survey that is due with the given messages, and then counts the given lags.
func (b *bench) surveyed(messages []string, lags ...int) {
	b.grants(b.Need(), b.now)
	survey := b.survey
	b.survey = nil
	for _, message := range messages {
		survey.Hear(message, b.now)
	}
	survey.EndWith(b.now, b.countOf(lags...))
}

var threeSentinels = []string{hello("a", "p", 1), hello("b", "p", 1), hello("c", "p", 1), hello("a", "p", 1), "another program's"}

// hears returns the judge for messages that have just arrived.
func (b *bench) hears(messages ...string) Judge {
	heard := make(Hellos)
	for _, message := range messages {
		heard.Add(message, b.now)
	}
	return b.inquiry.JudgeHellos(b.now, heard, Overheard)
}

func TestVerdictOfHellos(t *testing.T) {
	for name, test := range map[string]struct {
		messages []string
		want     Verdict
	}{
		"nobody":                       {nil, Unconfirmed},
		"one of three, twice":          {[]string{hello("a", "p", 1), hello("a", "p", 1)}, Unconfirmed},
		"two of three":                 {[]string{hello("a", "p", 1), hello("b", "p", 1)}, Overheard},
		"one names a later primary":    {[]string{hello("a", "p", 1), hello("b", "p", 1), hello("c", "q", 2)}, Replaced},
		"one names an older primary":   {[]string{hello("a", "p", 1), hello("b", "replica0", 0)}, Overheard},
		"it was monitored again":       {[]string{hello("a", "q", 0), hello("b", "q", 0)}, Overheard},
		"all name one of its replicas": {[]string{hello("a", "replica0", 1), hello("b", "replica0", 1)}, Replaced},
	} {
		b := newBench(t, 0)
		b.surveyed(threeSentinels, 0)
		b.timesOut(0)
		since := b.now
		b.pass(time.Second)
		require.Equal(t, test.want, b.hears(test.messages...)(since), name)
	}
}

func TestPlainAddressListensForFourSeconds(t *testing.T) {
	b := newBench(t, 0, 0)
	b.surveyed(threeSentinels, 0, 0)
	began := b.now
	b.timesOut(1)
	b.now = began.Add(3900 * time.Millisecond)
	require.False(t, b.mayLower(b.now, b.hears(threeSentinels...)))
	b.now = began.Add(4 * time.Second)
	require.True(t, b.mayLower(b.now, b.hears(threeSentinels...)))
}

func TestSentinelsAreForgottenOnlyByTwoSurveys(t *testing.T) {
	b := newBench(t, 0)
	for i, messages := range [][]string{threeSentinels, nil, nil} {
		b.surveyed(messages, 0)
		b.timesOut(0)
		require.Equal(t, i == 2, b.hears() == nil)
		b.grants(1, b.now)
		b.pass(surveyInterval)
	}
}

func TestSurveyDuringAFailoverDoesNotNoteTheSuccessor(t *testing.T) {
	b := newBench(t, 0)
	successor := []string{hello("a", "replica0", 2), hello("b", "replica0", 2)}
	b.surveyed(successor)
	b.timesOut(0)
	require.Equal(t, Replaced, b.hears(successor...)(time.Time{}))
}

func TestNewPrimaryMayHaveNoSentinels(t *testing.T) {
	b := newBench(t, 0)
	b.surveyed(threeSentinels, 0)
	b.history = "second"
	b.counts()
	b.pass(time.Second)
	require.Nil(t, b.hears())
}

func TestSentinelsAreKnownAgainBeforeAFailback(t *testing.T) {
	b := newBench(t, 0)
	b.surveyed(threeSentinels, 0)
	b.history = "second"
	b.counts()
	b.givesUp()
	b.grants(0, b.now)
	require.NotNil(t, b.survey, "no survey is due while the new primary has no replica")
	b.surveyed(threeSentinels)

	b.recovers()
	b.timesOut(0) // the first WAIT for that replica
	require.Equal(t, Replaced, b.hears(hello("a", "replica0", 2))(time.Time{}))
}

func TestClientWithoutAGrantSurveysToo(t *testing.T) {
	b := newBench(t, 0)
	require.Nil(t, b.survey, "not beside the first WAIT")
	b.observe(Batch{SentAt: b.now, RepliedAt: b.now, Need: 1, Acks: 1})
	require.NotNil(t, b.survey)
}

func TestRetiredPrimaryGrantsNothingForThirtySeconds(t *testing.T) {
	for _, knowsOldFirst := range []bool{true, false} {
		b := newUncounted(t)
		old := func() *Batch {
			b.history = "first"
			return &Batch{SentAt: b.now, RepliedAt: b.now, Count: b.countOf()}
		}
		admissionOfOld := func() Admission {
			admission, _ := b.observe(*old()).Admit()
			return admission
		}
		if knowsOldFirst {
			b.observe(*old())
		}
		b.sees(&Count{AskedAt: b.now, RepliedAt: b.now, IsPrimary: true, History: "second", FormerHistory: "first"})
		for range 30 {
			require.Equal(t, Retired, admissionOfOld())
			require.False(t, b.IsIdle(b.now))
			require.True(t, b.Plan(b.now).Counts)
			require.True(t, b.Plan(b.now).Counts, "so does the next batch")
			b.pass(time.Second)
		}
		require.Equal(t, Admitted, admissionOfOld())
	}
}

func TestCensusMakesUnlistedReplicasAShortfall(t *testing.T) {
	for name, test := range map[string]struct {
		listed, live int
		state        State
		need         int
	}{"all are there": {1, 1, Steady, 1}, "one synchronizes": {2, 2, Steady, 1}, "one is missing": {1, 2, Doubting, 2}, "refused": {1, 0, Steady, 1}} {
		b := newUncounted(t)
		b.awaitsCensus = true
		count := b.countOf(0)
		count.Listed = test.listed
		b.sees(count)
		admission, census := b.observe(Batch{SentAt: b.now, RepliedAt: b.now}).Admit()
		require.Equal(t, AwaitsCensus, admission, name)
		require.Equal(t, test.state == Doubting, census.End(b.now, test.live) != nil, name)
		b.is(test.state, test.need)
	}
}

func TestLiveReplicas(t *testing.T) {
	instance := func(flags, heardAgo string) map[string]string {
		return map[string]string{"port": "1", "flags": flags, "last-ok-ping-reply": heardAgo}
	}
	replicas := []map[string]string{instance("slave,disconnected", "1"), instance("s_down,slave", "59000"), instance("s_down,slave", "61000")}
	up, down := instance("sentinel", "1"), instance("s_down,sentinel", "1")
	require.Equal(t, 1, LiveReplicas(replicas, []map[string]string{up, down}))
	require.Equal(t, 2, LiveReplicas(replicas, []map[string]string{down, down}))

	justDown, silent := []map[string]string{instance("s_down,slave", "5000")}, instance("sentinel", "4100")
	require.Equal(t, 1, LiveReplicas(justDown, []map[string]string{silent, silent}), "the peers were cut off too, but aren't down yet")
	require.Equal(t, 0, LiveReplicas(justDown, []map[string]string{up, silent}))
}

func TestReplicaWithTwoAddressesIsLiveOnce(t *testing.T) {
	up := func(runID string) map[string]string { return map[string]string{"flags": "slave", "runid": runID} }
	down := map[string]string{"flags": "s_down,slave", "runid": "a"}
	for name, test := range map[string]struct {
		replicas []map[string]string
		want     int
	}{
		"both addresses work":      {[]map[string]string{up("a"), up("b"), up("a")}, 2},
		"only the second works":    {[]map[string]string{down, up("a")}, 1},
		"the run IDs aren't known": {[]map[string]string{up(""), up(""), up("a")}, 3},
	} {
		require.Equal(t, test.want, LiveReplicas(test.replicas, nil), name)
	}
}
