package relection_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

// The timing of elections is tested in fake time, in integration/simulation/primitives.

// watch runs Watch until the test ends, and returns a function that blocks for its next state, as a string.
func watch(t *testing.T, e *relection.Election) (next func() string) {
	seen := make(chan string, 100)
	go func() {
		for l, err := range e.Watch(t.Context()) {
			switch {
			case err != nil:
				seen <- err.Error()
			case !l.Exists():
				seen <- "nobody"
			default:
				seen <- l.Label + " " + l.Value
			}
		}
	}()
	return func() string {
		t.Helper()
		return redistest.Receive(t, seen, "Watch reports a change")
	}
}

// After a lost term, Run campaigns again whatever lead returned.
func TestRunContinuesAfterLostTerm(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	e := c.Election(t.Name())
	terms := 0
	err := e.Run(t.Context(), func(inside context.Context, _ relection.Term) error {
		if terms++; terms == 3 {
			return errors.New("enough")
		}
		_, err := c.FencedLock(t.Name()).ForceUnlock(t.Context())
		require.NoError(t, err)
		redistest.Receive(t, inside.Done(), "the term ends")
		require.ErrorIs(t, context.Cause(inside), holdfast.ErrLost)
		return inside.Err()
	})
	require.ErrorContains(t, err, "enough")
}

// While too few replicas acknowledge, there is no leader and Run keeps campaigning.
func TestMissingReplicasDontEndACandidacy(t *testing.T) {
	t.Parallel()
	var log redistest.Diary
	c := clienttest.Connect(t, holdfast.WithReplicas(1, 10*time.Millisecond), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	over := make(chan error, 1)
	go func() {
		over <- c.Election(t.Name()).Run(ctx, func(context.Context, relection.Term) error { return errors.New("it leads") })
	}()
	redistest.Eventually(t, func() bool { return len(over) > 0 || strings.Count(log.String(), "campaigning again") >= 2 }, "it campaigns again")
	cancel()
	require.ErrorIs(t, redistest.Receive(t, over, "Run returns"), context.Canceled)
}

// Watch reports every change in order, including terms that ended before it could read them.
func TestWatchReportsEachChange(t *testing.T) {
	t.Parallel()
	watched := clienttest.Connect(t).Election(t.Name())
	next := watch(t, watched)
	require.Equal(t, "nobody", next())
	_, err := watched.Leader(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNoLeader)

	first, second := clienttest.Connect(t, holdfast.WithLabel("first")), clienttest.Connect(t, holdfast.WithLabel("second"))
	done := errors.New("done")
	var over relection.Term
	for i := range 3 {
		for _, c := range []*holdfast.Client{first, second} {
			require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
				over = term
				require.NoError(t, term.Proclaim(ctx, fmt.Sprint("10.0.0.", i)))
				l, err := watched.Leader(ctx)
				require.NoError(t, err)
				require.Equal(t, relection.Leader{Label: l.Label, Client: c.ID(), Value: fmt.Sprint("10.0.0.", i), Token: term.Token()}, l)
				return done
			}), done)
		}
	}
	require.ErrorIs(t, over.Proclaim(t.Context(), "late"), holdfast.ErrNotHeld)
	for i := range 3 {
		for _, label := range []string{"first", "second"} {
			got := next()
			if got == label+" " { // the start may be reported before the value, or together with it
				got = next()
			}
			require.Equal(t, fmt.Sprint(label, " 10.0.0.", i), got)
			require.Equal(t, "nobody", next())
		}
	}
}

func TestInvalidCallsAreRejected(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), nil), holdfast.ErrInvalid)
	lead := func(ctx context.Context, term relection.Term) error {
		require.ErrorIs(t, term.Proclaim(ctx, string(make([]byte, 5000))), holdfast.ErrInvalid)
		require.ErrorIs(t, c.Election(t.Name()).Run(ctx, func(context.Context, relection.Term) error { return nil }), holdfast.ErrReentry)
		return errors.New("done")
	}
	require.ErrorContains(t, c.Election(t.Name()).Run(t.Context(), lead), "done")
	require.ErrorIs(t, c.Election("").Run(t.Context(), lead), holdfast.ErrInvalid)
	_, err := c.Election("").Leader(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	for _, err := range c.Election("").Watch(t.Context()) {
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.NoError(t, redistest.For(t).Client(t).Set(t.Context(), t.Name()+"x", "a value", 0).Err())
	_, err = c.Election(t.Name() + "x").Leader(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// After Redis loses its data, Watch still reports the next leader, even if its token repeats an earlier one.
func TestWatchReportsLeaderAfterDataLoss(t *testing.T) {
	t.Parallel()
	rdb, watched := redistest.For(t).Client(t), clienttest.Connect(t).Election(t.Name())
	done, next := errors.New("done"), watch(t, watched)
	lead := func(label, value string) {
		t.Helper()
		const future = 4e15 // a token that is ahead of the clock can repeat
		require.NoError(t, clienttest.Connect(t).FencedLock(t.Name()).RaiseToken(t.Context(), future))
		require.ErrorIs(t, clienttest.Connect(t, holdfast.WithLabel(label)).Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
			require.EqualValues(t, future+1, term.Token())
			require.NoError(t, term.Proclaim(ctx, value))
			redistest.Eventually(t, func() bool { return next() == label+" "+value }, "it is reported")
			return done
		}), done)
		keys, err := rdb.Keys(t.Context(), "*"+t.Name()+"*").Result()
		require.NoError(t, err)
		require.NoError(t, rdb.Del(t.Context(), keys...).Err())
	}
	require.Equal(t, "nobody", next())
	lead("first", "10.0.0.1")
	lead("second", "10.0.0.2")
}

// Raising the token during a term, as after a data loss, doesn't look like a new term.
func TestRaisedTokenIsNotANewTerm(t *testing.T) {
	t.Parallel()
	c, other, done := clienttest.Connect(t, holdfast.WithLabel("leader")), clienttest.Connect(t), errors.New("done")
	require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
		require.NoError(t, term.Proclaim(ctx, "a"))
		next := watch(t, other.Election(t.Name()))
		require.Equal(t, "leader a", next())
		require.NoError(t, other.FencedLock(t.Name()).RaiseToken(ctx, term.Token()+100))
		l, err := other.Election(t.Name()).Leader(ctx)
		require.NoError(t, err)
		require.Equal(t, relection.Leader{Label: "leader", Client: c.ID(), Value: "a", Token: term.Token()}, l)
		require.NoError(t, term.Proclaim(ctx, "b"))
		require.Equal(t, "leader b", next())
		return done
	}), done)
}

// After the token is deleted, new terms follow older ones with larger tokens. Each change is still reported once.
func TestWatchSurvivesDeletedToken(t *testing.T) {
	t.Parallel()
	c, done := clienttest.Connect(t, holdfast.WithLabel("leader")), errors.New("done")
	lead := func(values ...string) {
		t.Helper()
		require.ErrorIs(t, c.Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
			for _, value := range values {
				require.NoError(t, term.Proclaim(ctx, value))
			}
			return done
		}), done)
	}
	lead("a")
	lead("b")
	_, err := c.FencedLock(t.Name()).DeleteToken(t.Context())
	require.NoError(t, err)
	next := watch(t, clienttest.Connect(t).Election(t.Name()))
	require.Equal(t, "nobody", next())
	lead("c", "d", "e")
	for _, want := range []string{"leader c", "leader d", "leader e", "nobody"} {
		got := next()
		if got == "leader " { // the start of the term
			got = next()
		}
		require.Equal(t, want, got)
	}
}

// Unrelated data under the name is an error, because no candidate could ever be elected.
func TestElectionRejectsUnrelatedData(t *testing.T) {
	t.Parallel()
	require.NoError(t, redistest.For(t).Client(t).HSet(t.Context(), t.Name(), "total", 17).Err())
	err := clienttest.Connect(t).Election(t.Name()).Run(t.Context(), func(context.Context, relection.Term) error { return nil })
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}
