package restarts

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// bench is a Rule and its server, with a clock that only the test moves.
type bench struct {
	*Rule
	now   time.Time
	lines bytes.Buffer

	pools                  Pools
	runID, history, former string
	startedAt              time.Time
	service                Service
}

// newBench returns a rule whose server, which has just started, has admitted a grant.
func newBench(t *testing.T) *bench {
	b := newUnasked(new(Lineage))
	require.Equal(t, Next{}, b.grants())
	return b
}

func newUnasked(lineage *Lineage) *bench {
	b := &bench{now: time.Unix(1e9, 0), service: Served}
	b.Rule = New(slog.New(slog.NewTextHandler(&b.lines, nil)), lineage, Pauses)
	b.becomes("first", 0)
	return b
}

func (b *bench) pass(d time.Duration) { b.now = b.now.Add(d) }

// becomes replaces the server, and so the connection.
func (b *bench) becomes(runID string, uptime time.Duration) {
	b.runID, b.history, b.former, b.startedAt = runID, "history of "+runID, "", b.now.Add(-uptime)
	b.pools.Misses++
}

func (b *bench) sends(question Question, service Service) Next {
	batch := Batch{SentAt: b.now, RepliedAt: b.now, Question: question, Pools: b.pools, Service: service}
	if question != NoQuestion {
		batch.Response, batch.Answer = Answered, Answer{RunID: b.runID, Uptime: b.now.Sub(b.startedAt).Truncate(time.Second)}
	}
	if question == FullQuestion {
		batch.History, batch.FormerHistory = b.history, b.former
	}
	return b.Observe(&batch)
}

func (b *bench) asks() Next   { return b.sends(b.PlanAlone(b.now), NoScripts) }
func (b *bench) grants() Next { return b.sends(b.Plan(b.now, b.pools), b.service) }

// admitsAfter returns how long it takes until a grant counts.
func (b *bench) admitsAfter() time.Duration {
	began := b.now
	for tries := 1; b.grants().NewHolds != Admitted; tries++ {
		if tries > maxChanges {
			b.pass(100 * time.Millisecond)
		}
	}
	return b.now.Sub(began)
}

func (b *bench) restartsLogged() int {
	return strings.Count(b.lines.String(), "the server has restarted")
}

func TestOnlyTheFirstGrantAsksWhileThePoolsStayTheSame(t *testing.T) {
	b := newUnasked(new(Lineage))
	require.Equal(t, FullQuestion, b.Plan(b.now, b.pools))
	require.Zero(t, b.admitsAfter())
	b.pass(time.Hour)
	require.Equal(t, NoQuestion, b.Plan(b.now, b.pools))
	b.pools.Closed++
	require.Equal(t, ShortQuestion, b.Plan(b.now, b.pools))
	require.Zero(t, b.admitsAfter())
	require.Equal(t, NoQuestion, b.Plan(b.now, b.pools))
}

func TestGrantOnAnUnforeseenConnectionNeedsAQuestion(t *testing.T) {
	b := newBench(t)
	dials := func() {
		require.Equal(t, NoQuestion, b.Plan(b.now, b.pools))
		b.pools.Misses++
		require.Equal(t, Unproven, b.sends(NoQuestion, Served).NewHolds)
		require.Equal(t, Admitted, b.asks().NewHolds)
	}
	dials()
	for range churnBatches {
		b.sends(NoQuestion, Served)
	}
	dials()
	dials() // soon after the previous one
	require.Equal(t, ShortQuestion, b.Plan(b.now.Add(churnTime-1), b.pools))
	require.Equal(t, NoQuestion, b.Plan(b.now.Add(churnTime), b.pools))
}

func TestRestartPausesForThreeSecondsFromWhenItIsFound(t *testing.T) {
	for _, uptime := range []time.Duration{0, 10 * time.Second, 29 * time.Second} { // it may have started before the old one stopped
		b := newBench(t)
		b.becomes("second", uptime)
		require.Equal(t, Next{NewHolds: Unproven}, b.grants())
		require.Equal(t, Next{NewHolds: Paused, ChecksHolds: true}, b.grants())
		require.Equal(t, 3*time.Second, b.admitsAfter())
		require.Equal(t, 1, b.restartsLogged())
	}
}

func TestPauseBeginsWhenAScriptWorks(t *testing.T) {
	b := newBench(t)
	b.becomes("second", 0)
	b.service = Unserved
	for range 60 { // it loads
		require.NotEqual(t, Admitted, b.grants().NewHolds)
		b.pass(time.Second)
	}
	b.service = Served
	require.Equal(t, Pause, b.admitsAfter())
}

func TestIdleClientForgetsARestart(t *testing.T) {
	b := newBench(t)
	b.becomes("second", 0)
	b.asks()
	require.True(t, b.asks().ChecksHolds)
	b.pass(youth)
	require.Zero(t, b.admitsAfter())
}

func TestOldServerIsNoRestartButItsHoldsAreChecked(t *testing.T) {
	b := newBench(t)
	b.becomes("second", youth)
	require.Equal(t, Next{ChecksHolds: true}, b.grants())
	require.Zero(t, b.restartsLogged())
}

func TestPromotedReplicaIsNoRestartButALoadedSnapshotIs(t *testing.T) {
	for uptime, pause := range map[time.Duration]time.Duration{5 * time.Second: 0, time.Second: Pause, 0: Pause} {
		b := newBench(t)
		b.pass(time.Minute)
		b.asks()
		b.becomes("second", uptime)
		b.former = "history of first"
		require.Equal(t, pause, b.admitsAfter(), uptime)
	}
}

func TestEachRestartOfACrashLoopPauses(t *testing.T) {
	b := newBench(t)
	for i := range 10 {
		b.becomes(fmt.Sprint(i), 0)
		require.Equal(t, Pause, b.admitsAfter())
	}
}

func TestRunIDThatNeverRepeatsCausesNoPause(t *testing.T) {
	for _, uptime := range []time.Duration{0, time.Hour} {
		b := newBench(t)
		var unproven, checks int
		for i := range 100 {
			b.becomes(fmt.Sprint(i), uptime)
			next := b.grants()
			require.NotEqual(t, Paused, next.NewHolds)
			if next.NewHolds == Unproven {
				unproven++
			}
			if next.ChecksHolds {
				checks++
			}
		}
		require.Equal(t, maxChanges, unproven+checks)
		require.LessOrEqual(t, len(b.runIDs), maxRunIDs)
		b.becomes("restarted", 0)
		b.asks()
		b.asks()
		require.Equal(t, Pause, b.admitsAfter(), "it has repeated")
	}
}

func TestShardsOfAProxyAreCheckedOnce(t *testing.T) {
	b, checks := newBench(t), 0
	for i := range 100 {
		b.becomes(fmt.Sprint(i/2%4), time.Hour)
		if b.asks().ChecksHolds {
			checks++
		}
	}
	require.Equal(t, 4, checks)
}

func TestNodeThatHasStartedSinceTheFirstAnswerIsARestart(t *testing.T) {
	for uptime, pause := range map[time.Duration]time.Duration{10 * time.Second: 0, 5 * time.Second: Pause} {
		node := newUnasked(newBench(t).lineage)
		node.pass(10 * time.Second)
		node.becomes("node", uptime)
		require.Equal(t, pause, node.admitsAfter(), uptime)
	}
}

func TestRefusedQuestionIsRepeatedAloneOnceAMinute(t *testing.T) {
	b := newUnasked(new(Lineage))
	require.Equal(t, Next{}, b.Observe(&Batch{RepliedAt: b.now, Question: FullQuestion, Response: Refused}))
	b.pass(time.Minute - 1)
	require.Equal(t, Next{}, b.grants())
	require.Equal(t, NoQuestion, b.PlanAlone(b.now))
	b.pass(1)
	require.Equal(t, Next{AsksAlone: true}, b.grants())
	b.asks()
	b.becomes("second", 0)
	require.Equal(t, Pause, b.admitsAfter())
}

func TestOnlyAServerThatHasNeverAnsweredMayHangUpAtTheQuestion(t *testing.T) {
	for b, want := range map[*bench]Question{newUnasked(new(Lineage)): NoQuestion, newBench(t): ShortQuestion} {
		for range maxHangUps {
			b.Observe(&Batch{RepliedAt: b.now, Question: ShortQuestion, Response: HungUp})
			b.pools.Closed++
		}
		require.Equal(t, want, b.Plan(b.now, b.pools))
		require.Equal(t, ShortQuestion, b.PlanAlone(b.now.Add(time.Second)))
	}
}

func TestOutageAtTheStartDelaysNoQuestion(t *testing.T) {
	b := newUnasked(new(Lineage))
	for range 100 {
		b.pass(time.Second)
		b.Observe(&Batch{SentAt: b.now, RepliedAt: b.now, Question: ShortQuestion, Response: HungUp, Service: Unserved})
	}
	require.True(t, b.grants().AsksAlone)
}

func TestParseAnswer(t *testing.T) {
	a, ok := ParseAnswer("# Server\r\nrun_id:abc\r\nuptime_in_seconds:7\r\nio_threads_active:1\r\n")
	require.True(t, ok)
	require.Equal(t, Answer{RunID: "abc", Uptime: 7 * time.Second, HasIOThreads: true}, a)
	a, _ = ParseAnswer("run_id:abc\r\n")
	require.Equal(t, youth, a.Uptime)
	_, ok = ParseAnswer("uptime_in_seconds:7\r\n")
	require.False(t, ok)
}

// The holders can't check their holds during the load, however long it takes.
func TestServerThatStillLoadsIsYoung(t *testing.T) {
	b := newBench(t)
	b.becomes("second", youth+10*time.Second)
	b.service = Unserved
	b.OnStarting(b.now)
	b.grants()
	b.pass(time.Second)
	b.grants()
	b.pass(5 * time.Second)
	b.service = Served
	require.Equal(t, Paused, b.grants().NewHolds)
	b.pass(Pause)
	require.Equal(t, Admitted, b.grants().NewHolds)
}

func TestRunIDOfZeroIsNone(t *testing.T) {
	_, ok := ParseAnswer("run_id:0\r\nuptime_in_seconds:1\r\n")
	require.False(t, ok)
}
