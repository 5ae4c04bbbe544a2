package replicas

import (
	"bytes"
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
}

// newBench returns a rule that has counted replicas with the given lags in seconds.
func newBench(t *testing.T, lags ...int) *bench {
	b := newUncounted(t)
	b.counts(lags...)
	return b
}

func newUncounted(t *testing.T) *bench {
	b := &bench{t: t, now: time.Unix(1e9, 0), history: "first"}
	b.Rule = New(b.now, slog.New(slog.NewTextHandler(&b.lines, nil)))
	return b
}

func (b *bench) pass(d time.Duration) { b.now = b.now.Add(d) }

func (b *bench) counts(lags ...int) {
	b.Plan(b.now)
	c := Count{AskedAt: b.now, RepliedAt: b.now, IsPrimary: true, History: b.history}
	for i, lag := range lags {
		c.Online = append(c.Online, Replica{Addr: fmt.Sprint("replica", i), Lag: time.Duration(lag) * time.Second})
	}
	b.OnCount(c)
}

// timesOut is a grant whose WAIT times out with acks replicas.
func (b *bench) timesOut(acks int) {
	sentAt := b.now
	b.Plan(sentAt)
	b.pass(MaxWait)
	b.OnShortfall(acks, sentAt, b.now)
	b.OnAcknowledged(acks, sentAt)
}

// givesUp lets the only replica be silent until it is given up.
func (b *bench) givesUp() {
	for b.Need() > 0 {
		b.timesOut(0)
		b.Lower(b.now, Always(Confirmed))
	}
}

// recovers lets the only replica keep up until it counts again, and returns how long that took.
func (b *bench) recovers() time.Duration {
	began := b.now
	for b.Need() == 0 {
		b.pass(countInterval)
		b.counts(0)
		if need, isDue := b.StartProbe(b.now); isDue {
			b.OnProbe(b.now, need)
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
	b.OnCount(Count{AskedAt: b.now}) // that of a replica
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
		b.Lower(b.now, Always(verdict))
		b.is(Doubting, 2)
	}
}

func TestSignOfLifeMustBeLaterThanTheShortfall(t *testing.T) {
	b := newBench(t, 0, 0)
	b.timesOut(1)
	failedAt := b.now
	b.pass(time.Minute)
	b.Lower(b.now, heardAt(failedAt))
	b.is(Doubting, 2)
	b.Lower(b.now, heardAt(failedAt.Add(1)))
	b.is(Steady, 1)
	require.Equal(t, 1, b.logged(givenUp))
}

func TestEachFurtherSilentReplicaNeedsItsOwnSignOfLife(t *testing.T) {
	b := newBench(t, 0, 0)
	b.timesOut(1)
	heard := b.now.Add(1)
	b.timesOut(0) // the primary is cut off now
	b.pass(time.Minute)
	b.Lower(b.now, heardAt(heard))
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
			require.False(t, b.MayLower(began.Add(c.after-1), Always(c.verdict)), "%+v", c)
		}
		b.Lower(began.Add(c.after), Always(c.verdict))
		b.is(Steady, c.acks)
	}
}

func TestOnlyALaterGrantEndsTheDoubt(t *testing.T) {
	b := newBench(t, 0)
	earlier := b.now
	b.pass(time.Millisecond)
	b.timesOut(0)
	b.OnAcknowledged(1, earlier)
	require.True(t, b.Status().IsSilent)
	b.OnAcknowledged(1, b.now)
	b.is(Steady, 1)
	require.Empty(t, b.lines.String())
}

func TestShortfallOfAnIdleClientBecomesStale(t *testing.T) {
	b := newBench(t, 0)
	b.timesOut(0)
	require.False(t, b.IsStale(b.now.Add(MaxWait)))
	b.pass(staleTime)
	require.True(t, b.IsStale(b.now))
}

func TestNewPrimaryKeepsTheNeedButNotTheShortfalls(t *testing.T) {
	b := newBench(t, 0, 0)
	b.timesOut(0)
	b.pass(time.Minute)
	b.history = "second"
	b.counts(0)
	b.is(Doubting, 2)
	require.False(t, b.MayLower(b.now, Always(Probable)), "the old primary's shortfall has lasted long enough")
	b.Lower(b.now, Always(Confirmed))
	b.is(Steady, 1)
}

func TestOnlyANewClientBackdatesTheShortfallOfAHungReplica(t *testing.T) {
	b := newBench(t, 5)
	b.is(Doubting, 1)
	require.False(t, b.MayLower(b.now, heardAt(b.now.Add(-3*time.Second))))
	require.True(t, b.MayLower(b.now, heardAt(b.now.Add(-3*time.Second+1))))

	b = newBench(t, 0)
	b.pass(time.Minute) // the primary was frozen
	b.counts(60)
	require.False(t, b.MayLower(b.now, heardAt(b.now.Add(-time.Second))))
}

func TestReplicaCountsOnlyAfterAProbe(t *testing.T) {
	b := newBench(t)
	b.pass(countInterval)
	b.counts(0, 0)
	b.is(Steady, 0)
	need, isDue := b.StartProbe(b.now)
	require.True(t, isDue)
	require.Equal(t, 2, need)
	_, isDue = b.StartProbe(b.now)
	require.False(t, isDue, "one is running")
	b.OnProbe(b.now, 1) // the other is far away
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
		b.OnAcknowledged(1, b.now)
		b.is(Steady, 1)
	}
	b.timesOut(0)
	b.OnAcknowledged(1, b.now)
	require.False(t, b.Status().IsSilent)
	b.pass(failoverTime)
	require.False(t, b.IsStale(b.now))
	b.Lower(b.now, Always(Confirmed))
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
			b.OnShortfall(0, sentAt, b.now)
			b.OnAcknowledged(len(c.lags), b.now)
			b.is(Steady, len(c.lags))
		}
	}
}

func TestOneInquiryRunsUntilTheClientRests(t *testing.T) {
	b := newBench(t, 0)
	require.False(t, b.StartInquiry())
	b.timesOut(0)
	require.True(t, b.StartInquiry())
	require.False(t, b.StartInquiry())
	require.True(t, b.ContinueInquiry(b.now))
	b.pass(abandonTime)
	require.False(t, b.ContinueInquiry(b.now))
	b.is(Steady, 1)
}

func TestWithoutInfoAProbeCounts(t *testing.T) {
	b := newUncounted(t)
	b.OnHidden(b.now)
	b.is(Uncounted, 0)
	b.OnProbe(b.now, 1)
	b.is(Steady, 1)
	require.Equal(t, Plan{Need: 1}, b.Plan(b.now))
	b.pass(restTime)
	need, isDue := b.StartProbe(b.now)
	require.True(t, isDue)
	require.Equal(t, AllReplicas, need)
}

func TestRefusedProbeTurnsOffOnlyIfNothingShowsAReplica(t *testing.T) {
	denied := errors.New("NOPERM")
	b := newUncounted(t)
	b.OnHidden(b.now)
	b.OnProbeRefused(b.now, 2, denied)
	b.is(Steady, 2)

	b = newUncounted(t)
	b.OnHidden(b.now)
	for range 2 {
		b.OnProbeRefused(b.now, 0, denied)
		b.is(Off, 0)
		require.True(t, b.IsIdle(b.now.Add(refusalInterval-1)))
		b.pass(refusalInterval)
		_, isDue := b.StartProbe(b.now)
		require.True(t, isDue, "the permission may have been granted")
	}
	require.Equal(t, 1, b.logged("can't wait for replicas"))
	b.OnProbe(b.now, 1)
	b.is(Steady, 1)
}

func TestParseCount(t *testing.T) {
	c, ok := ParseCount("# Replication\r\nrole:master\r\nconnected_slaves:4\r\n" +
		"slave0:ip=10.0.0.2,port=1,state=online,offset=9,lag=5\r\nslave1:ip=10.0.0.1,port=1,state=online,offset=9,lag=0\r\n" +
		"slave2:ip=10.0.0.3,port=1,state=wait_bgsave,offset=0,lag=0\r\nslave3:ip=10.0.0.4,port=1,offset=9,lag=0\r\nmaster_replid:abc\r\n")
	require.True(t, ok)
	online := []Replica{{"10.0.0.1:1", 0, 9}, {"10.0.0.2:1", 5 * time.Second, 9}}
	require.Equal(t, Count{IsPrimary: true, History: "abc", Online: online, Stateless: 1}, c)

	for _, hidden := range []string{"", "# Replication\r\nrole:master\r\n"} {
		_, ok = ParseCount(hidden)
		require.False(t, ok, hidden)
	}
}

func TestLogNamesTheReplicaThatIsGivenUp(t *testing.T) {
	for name, online := range map[string][]Replica{
		"it has left": {{Addr: "replica1"}},
		"it hangs":    {{Addr: "replica0", Offset: 1}, {Addr: "replica1", Offset: 2}},
	} {
		b := newBench(t, 0, 0)
		b.timesOut(1)
		b.OnCount(Count{AskedAt: b.now, RepliedAt: b.now, IsPrimary: true, History: b.history, Online: online})
		b.Lower(b.now, Always(Confirmed))
		require.Equal(t, 1, b.logged("replica=replica0\n"), name)
	}
}
