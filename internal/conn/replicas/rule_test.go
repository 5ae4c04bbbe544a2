package replicas

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	givenUp     = "a silent replica is given up"
	countsAgain = "a replica counts again"
)

// bench is a Rule with a clock that only the test moves.
type bench struct {
	*Rule
	t       *testing.T
	now     time.Time
	history string
	lines   bytes.Buffer

	// What the rule has asked for, and the test has yet to do.
	probe   *Probe
	inquiry *Inquiry
	survey  *Survey
}

// newBench returns a rule that has counted replicas with the given lags in seconds.
func newBench(t *testing.T, lags ...int) *bench {
	b := newUncounted(t)
	b.counts(lags...)
	return b
}

func newUncounted(t *testing.T) *bench {
	b := &bench{t: t, now: time.Unix(1e9, 0), history: "first"}
	b.Rule = New(b.now, slog.New(slog.NewTextHandler(&b.lines, nil)), false)
	return b
}

func (b *bench) pass(d time.Duration) { b.now = b.now.Add(d) }

// admit returns the admission of a batch that shows nothing but its acknowledgments.
func (b *bench) admit(need, acks int) Admission {
	admission, _ := Grants{rule: b.Rule, need: need, acks: acks}.Admit()
	return admission
}

func (b *bench) observe(batch Batch) Grants {
	next := b.Observe(batch)
	require.False(b.t, next.Probe != nil && b.probe != nil, "a second probe")
	require.False(b.t, next.Inquiry != nil && b.inquiry != nil, "a second inquiry")
	b.probe, b.inquiry = cmp.Or(next.Probe, b.probe), cmp.Or(next.Inquiry, b.inquiry)
	b.survey = cmp.Or(next.Survey, b.survey)
	return next.Grants
}

func (b *bench) countOf(lags ...int) *Count {
	c := &Count{AskedAt: b.now, RepliedAt: b.now, IsPrimary: true, History: b.history, Listed: len(lags)}
	for i, lag := range lags {
		c.Online = append(c.Online, Replica{Addr: fmt.Sprint("replica", i, ":1"), Lag: time.Duration(lag) * time.Second})
	}
	return c
}

func (b *bench) sees(c *Count) {
	b.Plan(b.now)
	b.observe(Batch{SentAt: b.now, RepliedAt: b.now, Count: c})
}

func (b *bench) counts(lags ...int) { b.sees(b.countOf(lags...)) }

func (b *bench) hides() { b.observe(Batch{SentAt: b.now, RepliedAt: b.now, HidesCount: true}) }

// grants is a grant that was sent at sentAt, and that acks replicas have acknowledged by now.
func (b *bench) grants(acks int, sentAt time.Time) {
	b.observe(Batch{SentAt: sentAt, RepliedAt: b.now, Need: b.Plan(sentAt).Need, Acks: acks, HasGrant: true})
}

// timesOut is a grant whose WAIT times out with acks replicas.
func (b *bench) timesOut(acks int) {
	b.pass(MaxWait)
	b.grants(acks, b.now.Add(-MaxWait))
}

// next returns the step of the inquiry at the given time, while the client is in use.
func (b *bench) next(now time.Time, judge Judge) Step {
	b.Plan(now)
	step := b.inquiry.Next(now, judge)
	if step == Finish {
		b.inquiry = nil
	}
	return step
}

func (b *bench) mayLower(now time.Time, judge Judge) bool { return b.next(now, judge) > Listen }

// lowers ends the step Recount, whether or not it was due, with a count that is older than the latest.
func (b *bench) lowers(now time.Time, judge Judge) {
	b.inquiry.OnRecount(now, &Count{IsPrimary: true}, judge)
}

// probed ends the probe that is due.
func (b *bench) probed(got ProbeResult) {
	probe := b.probe
	b.probe, got.RepliedAt = nil, b.now
	cmp.Or(probe, b.FirstProbe()).End(got)
}

func answered(acks int) ProbeResult { return ProbeResult{Outcome: ProbeAnswered, Acks: acks} }

// givesUp lets the only replica be silent until it is given up.
func (b *bench) givesUp() {
	for b.Need() > 0 {
		b.timesOut(0)
		b.lowers(b.now, Always(Confirmed))
	}
}

// recovers lets the only replica keep up until it counts again, and returns how long that took.
func (b *bench) recovers() time.Duration {
	began := b.now
	for b.Need() == 0 {
		b.pass(countInterval)
		b.counts(0)
		if b.probe != nil {
			b.probed(answered(b.probe.Need))
		}
	}
	return b.now.Sub(began)
}

func (b *bench) is(state State, need int) {
	b.t.Helper()
	require.Equal(b.t, fmt.Sprint(state, " ", need), fmt.Sprint(b.Status().State, " ", b.Need()))
}

func (b *bench) logged(message string) int { return strings.Count(b.lines.String(), message) }

// heardAt returns the verdicts of witnesses who last heard from the primary at the given time.
func heardAt(at time.Time) Judge {
	return func(since time.Time) Verdict {
		if at.After(since) {
			return Confirmed
		}
		return Unconfirmed
	}
}

func TestEveryBatchCountsUntilTheFirstCount(t *testing.T) {
	b := newUncounted(t)
	for range 3 {
		require.False(t, b.IsIdle(b.now) || b.NeedsNone())
		require.Equal(t, Plan{Counts: true}, b.Plan(b.now))
	}
	b.sees(&Count{AskedAt: b.now}) // that of a replica
	b.is(Uncounted, 0)
	b.counts(0, 1)
	b.is(Steady, 2)
	require.Equal(t, Plan{Need: 2}, b.Plan(b.now))
}

func TestServerWithoutReplicasIsCountedOnceASecond(t *testing.T) {
	b := newBench(t)
	b.pass(countInterval - 1)
	require.True(t, b.IsIdle(b.now) && b.NeedsNone())
	b.pass(1)
	require.False(t, b.IsIdle(b.now))
	require.True(t, b.Plan(b.now).Counts)
	require.False(t, b.Plan(b.now).Counts)

	b.pass(restTime)
	for range 2 {
		require.True(t, b.Plan(b.now).Counts, "no grant may rely on a count from before a rest")
	}
	b.counts(0)
	b.is(Steady, 1)
}

func TestNeedDoesNotFollowTheReplicasThatAreOnline(t *testing.T) {
	b := newBench(t, 0, 0)
	b.pass(countInterval)
	b.counts(0) // the other may have been promoted
	b.is(Doubting, 2)
	for _, verdict := range []Verdict{Unconfirmed, Replaced} {
		b.pass(time.Minute)
		b.lowers(b.now, Always(verdict))
		b.is(Doubting, 2)
	}
}

func TestSignOfLifeMustBeLaterThanTheShortfall(t *testing.T) {
	b := newBench(t, 0, 0)
	b.timesOut(1)
	failedAt := b.now
	b.pass(time.Minute)
	b.lowers(b.now, heardAt(failedAt))
	b.is(Doubting, 2)
	b.lowers(b.now, heardAt(failedAt.Add(1)))
	b.is(Steady, 1)
	require.Equal(t, 1, b.logged(givenUp))
}

func TestEachFurtherSilentReplicaNeedsItsOwnSignOfLife(t *testing.T) {
	b := newBench(t, 0, 0)
	b.timesOut(1)
	heard := b.now.Add(1)
	b.timesOut(0) // the primary is cut off now
	b.pass(time.Minute)
	b.lowers(b.now, heardAt(heard))
	b.is(Doubting, 1)
}

func TestTimeAloneLowersOnlyAfterAFailoverWouldBeKnown(t *testing.T) {
	for _, c := range []struct {
		acks    int
		verdict Verdict
		after   time.Duration
	}{{1, Confirmed, MaxWait}, {0, Confirmed, failoverTime}, {1, Probable, failoverTime}, {0, Probable, failoverTime}} {
		b := newBench(t, 0, 0)
		began := b.now
		b.timesOut(c.acks)
		if c.after > MaxWait {
			require.False(t, b.mayLower(began.Add(c.after-1), Always(c.verdict)), "%+v", c)
		}
		b.lowers(began.Add(c.after), Always(c.verdict))
		b.is(Steady, c.acks)
	}
}

// SENTINEL FAILOVER promotes a replica at once, but its leader sees that only with its next INFO, a second later. It then takes
// a further moment until the client hears of it.
func TestReplicaIsNotGivenUpBeforeAManualFailoverCanBeKnown(t *testing.T) {
	b := newBench(t, 0)
	began := b.now
	b.timesOut(0)
	require.False(t, b.mayLower(began.Add(1900*time.Millisecond), Always(Confirmed)))
	require.True(t, b.mayLower(began.Add(2*time.Second), Always(Confirmed)))
}

func TestWaitWithoutAGrantEndsNoDoubt(t *testing.T) {
	b := newBench(t, 0)
	b.timesOut(0)
	b.observe(Batch{SentAt: b.now, RepliedAt: b.now, Need: 1, Acks: 1})
	b.is(Doubting, 1)
}

func TestAdmission(t *testing.T) {
	b := newUncounted(t)
	require.Equal(t, AwaitsCount, b.admit(0, 0))
	b.hides()
	require.Equal(t, AwaitsProbe, b.admit(0, 0))
	b.counts(0, 0)
	require.Equal(t, Outdated, b.admit(1, 1))
	require.Equal(t, Unacknowledged, b.admit(2, 1))
	require.Equal(t, Admitted, b.admit(1, 2))
	b.sees(&Count{IsActiveReplica: true})
	require.Equal(t, ActiveReplica, b.admit(2, 2))
}

func TestOnlyALaterGrantEndsTheDoubt(t *testing.T) {
	b := newBench(t, 0)
	earlier := b.now
	b.pass(time.Millisecond)
	b.timesOut(0)
	b.grants(1, earlier)
	require.True(t, b.Status().IsSilent)
	b.grants(1, b.now)
	b.is(Steady, 1)
	require.Empty(t, b.lines.String())
}

func TestShortfallOfAnIdleClientBecomesStale(t *testing.T) {
	b := newBench(t, 0)
	b.timesOut(0)
	b.pass(failoverTime)
	require.Equal(t, Reprobe, b.next(b.now, Always(Probable)))
	b.inquiry.OnProbe(1, ProbeResult{Outcome: ProbeAnswered, SentAt: b.now, RepliedAt: b.now})
	require.Equal(t, Recount, b.next(b.now.Add(MaxWait), Always(Probable)))
	b.pass(staleTime)
	b.inquiry.OnProbe(1, ProbeResult{Outcome: ProbeAnswered, SentAt: b.now, RepliedAt: b.now, Acks: 1})
	require.Equal(t, Finish, b.next(b.now, Always(Probable)))
	b.is(Steady, 1)
}

func TestNewPrimaryKeepsTheNeedButNotTheShortfalls(t *testing.T) {
	b := newBench(t, 0, 0)
	b.timesOut(0)
	b.pass(time.Minute)
	b.history = "second"
	b.counts(0)
	b.is(Doubting, 2)
	require.False(t, b.mayLower(b.now, Always(Probable)), "the old primary's shortfall has lasted long enough")
	b.lowers(b.now, Always(Confirmed))
	b.is(Steady, 1)
}

func TestOnlyANewClientBackdatesTheShortfallOfAHungReplica(t *testing.T) {
	b := newBench(t, 5)
	b.is(Doubting, 1)
	require.False(t, b.mayLower(b.now, heardAt(b.now.Add(-3*time.Second))))
	require.True(t, b.mayLower(b.now, heardAt(b.now.Add(-3*time.Second+1))))

	b = newBench(t, 0)
	b.pass(time.Minute) // the primary was frozen
	b.counts(60)
	require.False(t, b.mayLower(b.now, heardAt(b.now.Add(-time.Second))))
}

func TestReplicaCountsOnlyAfterAProbe(t *testing.T) {
	b := newBench(t)
	b.pass(countInterval)
	b.counts(0, 0)
	b.is(Steady, 0)
	require.Equal(t, 2, b.probe.Need)
	b.counts(0, 0)        // it starts no second probe
	b.probed(answered(1)) // the other is far away
	b.is(Steady, 1)
	require.Empty(t, b.lines.String(), "none had been given up")
}

func TestReplicaThatFailsAgainMustKeepUpForLonger(t *testing.T) {
	b := newBench(t, 0)
	for i, holdOff := range []time.Duration{0, 10 * time.Second, 40 * time.Second, 160 * time.Second, maxHoldOff, maxHoldOff} {
		b.givesUp()
		require.Equal(t, holdOff+countInterval, b.recovers(), "failure %d", i)
		require.Equal(t, i+1, b.logged(givenUp))
		require.Equal(t, i+1, b.logged(countsAgain))
	}
	b.pass(maxHoldOff + relapseMemory)
	b.givesUp()
	require.Equal(t, countInterval, b.recovers(), "the failures are forgotten")
}

func TestReplicaThatKeepsRecoveringJustInTimeIsGivenUp(t *testing.T) {
	b := newBench(t, 0)
	for range chronicAfter {
		b.timesOut(0)
		b.grants(1, b.now)
		b.is(Steady, 1)
	}
	b.timesOut(0)
	b.grants(1, b.now)
	require.False(t, b.Status().IsSilent)
	b.pass(failoverTime)
	require.Equal(t, Recount, b.next(b.now, Always(Confirmed)))
	b.lowers(b.now, Always(Confirmed))
	b.is(Steady, 0)
}

func TestStallsOfThePrimaryAreNoRelapsesOfItsReplicas(t *testing.T) {
	for _, c := range []struct {
		lags  []int
		stall time.Duration
	}{{[]int{0}, stallTime}, {[]int{0, 0}, MaxWait}} {
		b := newBench(t, c.lags...)
		for range 2 * chronicAfter {
			sentAt := b.now
			b.pass(c.stall)
			b.grants(0, sentAt)
			b.grants(len(c.lags), b.now)
			b.is(Steady, len(c.lags))
		}
	}
}

func TestOneInquiryRunsUntilTheClientRests(t *testing.T) {
	b := newBench(t, 0)
	require.Nil(t, b.inquiry)
	b.timesOut(0)
	b.timesOut(0)
	require.Equal(t, Listen, b.inquiry.Next(b.now, Always(Unconfirmed)))
	b.pass(abandonTime)
	require.Equal(t, Finish, b.inquiry.Next(b.now, Always(Unconfirmed)))
	b.is(Steady, 1)
}

func TestWithoutInfoAProbeCounts(t *testing.T) {
	b := newUncounted(t)
	b.hides()
	b.is(Uncounted, 0)
	b.probed(answered(1))
	b.is(Steady, 1)
	require.Equal(t, Plan{Need: 1}, b.Plan(b.now))
	b.pass(restTime)
	b.grants(1, b.now)
	require.Equal(t, AllReplicas, b.probe.Need)
}

func TestRefusedProbeTurnsOffOnlyIfNothingShowsAReplica(t *testing.T) {
	denied := errors.New("NOPERM")
	b := newUncounted(t)
	b.hides()
	b.probed(ProbeResult{Outcome: ProbeRefused, Shown: 2, Cause: denied})
	b.is(Steady, 2)

	b = newUncounted(t)
	b.hides()
	for range 2 {
		b.probed(ProbeResult{Outcome: ProbeRefused, Shown: 0, Cause: denied})
		b.is(Off, 0)
		require.True(t, b.IsIdle(b.now.Add(refusalInterval-1)))
		b.pass(refusalInterval)
		b.grants(0, b.now)
		require.NotNil(t, b.probe, "the permission may have been granted")
	}
	require.Equal(t, 1, b.logged("can't wait for replicas"))
	b.probed(answered(1))
	b.is(Steady, 1)
}

func TestParseCount(t *testing.T) {
	c, ok := ParseCount("# Replication\r\nrole:master\r\nconnected_slaves:4\r\n" +
		"slave0:ip=10.0.0.2,port=1,state=online,offset=9,lag=5\r\nslave1:ip=10.0.0.1,port=1,state=online,offset=9,lag=0\r\n" +
		"slave2:ip=10.0.0.3,port=1,state=wait_bgsave,offset=0,lag=0\r\nslave3:ip=10.0.0.4,port=1,offset=9,lag=0\r\nmaster_replid:abc\r\n")
	require.True(t, ok)
	online := []Replica{{"10.0.0.1:1", 0, 9}, {"10.0.0.2:1", 5 * time.Second, 9}}
	require.Equal(t, Count{IsPrimary: true, History: "abc", Online: online, Listed: 4, Stateless: 1}, c)

	for _, hidden := range []string{"", "# Replication\r\nrole:master\r\n"} {
		_, ok = ParseCount(hidden)
		require.False(t, ok, hidden)
	}
}

func TestLogNamesTheReplicaThatIsGivenUp(t *testing.T) {
	for name, online := range map[string][]Replica{
		"it has left": {{Addr: "replica1:1"}},
		"it hangs":    {{Addr: "replica0:1", Offset: 1}, {Addr: "replica1:1", Offset: 2}},
	} {
		b := newBench(t, 0, 0)
		b.timesOut(1)
		b.sees(&Count{AskedAt: b.now, RepliedAt: b.now, IsPrimary: true, History: b.history, Online: online})
		b.lowers(b.now, Always(Confirmed))
		require.Equal(t, 1, b.logged("replica=replica0:1\n"), name)
	}
}
