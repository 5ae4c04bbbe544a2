package lock

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/watchdog"
)

// story is a name and what happens to it, in words:
//
//	a write           a is a hold, taken from nowhere
//	b read in a       taken with a's context
//	c write as 7      taken by an explicit owner, who starts outside all holds
//	d write as 7 in a taken by an explicit owner who stays inside
//	e other in a      a hold of another name
//	free a            it is over
type story struct {
	t     *testing.T
	entry *entry
	holds map[string]*grant
}

func tell(t *testing.T, text string) *story {
	s := &story{t, &entry{table: &table{}, svc: &core.Services{Watchdog: &watchdog.Watchdog{}}, active: &activity{}}, make(map[string]*grant)}
	for event := range strings.SplitSeq(text, "; ") {
		hold, call, _ := strings.Cut(event, " ")
		switch {
		case hold == "free":
			require.Equal(t, grantActive, s.entry.endGrantLocked(s.holds[call], errs.ErrReleased))
		case strings.HasPrefix(call, "other"):
			_, place := s.call(call)
			s.holds[hold] = (&entry{table: s.entry.table, svc: s.entry.svc, id: entryKey{key: "other"}}).addGrantLocked(time.Now(), &request{kind: &Kind{}, scope: *place}, nil, 0, grantActive)
		default:
			mode, place := s.call(call)
			outer, ok, err := s.entry.canGrantLocked(place, mode)
			require.NoError(t, err, event)
			require.True(t, ok, event)
			s.holds[hold] = s.entry.addGrantLocked(time.Now(), &request{kind: &Kind{Mode: mode}, scope: *place}, outer, 0, grantActive)
		}
	}
	return s
}

// call is how somebody asks: "write as 7 in a".
func (s *story) call(text string) (Mode, *owner.Scope) {
	mode, place := Write, &owner.Scope{}
	if strings.HasPrefix(text, "read") {
		mode = Read
	}
	words := strings.Fields(text)
	for i, word := range words {
		switch word {
		case "as":
			place.Owner = owner.Named(words[i+1])
		case "in":
			require.Contains(s.t, s.holds, words[i+1])
			place.Holds = []owner.Hold{s.holds[words[i+1]]}
		}
	}
	return mode, place
}

// named is the name of a hold, "" for none.
func (s *story) named(r *grant) string {
	for name, o := range s.holds {
		if o == r {
			return name
		}
	}
	return ""
}

// Two goroutines are one owner. One of them unlocks while the other is still entering: that means
// the hold that there is, not the one that is to be.
func TestUnlockWhileTheOwnerEntersAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		first, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		again := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, s.lock(s.plain).Unlock(ctx) })
		synctest.Wait()
		close(answer)
		got := <-again
		require.NoError(t, got.err)
		require.NoError(t, (<-unlocked).err)
		require.ErrorIs(t, first.Unlock(ctx), errs.ErrNotHeld)
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// Each inner hold has its own 10 ms: one that began just before those of another are over isn't
// told to Redis for that, and one that stays is told in time.
func TestOnlyAnInnerHoldThatStaysIsTold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		l := s.lock(s.plain)
		outer, err := l.Lock(t.Context())
		require.NoError(t, err)
		before := s.sent()
		for range 100 {
			inner, err := l.Lock(outer.Context())
			require.NoError(t, err)
			time.Sleep(700 * time.Microsecond)
			require.NoError(t, inner.Unlock(t.Context()))
		}
		require.Equal(t, before, s.sent())

		stays, err := l.Lock(outer.Context())
		require.NoError(t, err)
		time.Sleep(reentrySyncDelay - time.Microsecond)
		_, err = l.Lock(stays.Context()) // a younger one doesn't put it off
		require.NoError(t, err)
		require.Equal(t, before, s.sent())
		time.Sleep(time.Microsecond)
		synctest.Wait()
		require.Equal(t, before+1, s.sent())
		require.Equal(t, 2, s.lastCount())
		time.Sleep(reentrySyncDelay)
		synctest.Wait()
		require.Equal(t, 3, s.lastCount())
	})
}

// Handler, service and repository each lock the order.
func TestShortHoldsInsideEachOtherCostNothing(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.enter(t, t.Context())
		before := s.sent()
		middle := s.enter(t, outer.Context())
		require.NoError(t, s.enter(t, middle.Context()).Unlock(t.Context()))
		require.NoError(t, middle.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, before, s.sent())
	})
}

// Siblings pay neither for their time in line, nor for one before them that has stayed.
func TestShortHoldsOfSiblingsCostNothing(t *testing.T) {
	for first, commands := range map[time.Duration]int{time.Millisecond: 0, 2 * reentrySyncDelay: 2} {
		runInBubble(t, func(t *testing.T, s *fakeRedis) {
			outer := s.enter(t, t.Context())
			before := s.sent()
			ahead := s.enter(t, outer.Context())
			var siblings errgroup.Group
			for range 100 {
				siblings.Go(func() error {
					h, err := s.lock(s.plain).Lock(outer.Context())
					if err != nil {
						return err
					}
					time.Sleep(700 * time.Microsecond)
					return h.Unlock(t.Context())
				})
			}
			time.Sleep(first)
			require.NoError(t, ahead.Unlock(t.Context()))
			require.NoError(t, siblings.Wait())
			require.Equal(t, commands, s.sent()-before)
		})
	}
}

func TestWhoMayEnter(t *testing.T) {
	for _, c := range []struct{ danger, story, enter, wait, upgrade string }{
		{danger: "a stranger gets in", story: "a write", wait: "write; write as 7"},
		{danger: "code inside a hold waits for itself", story: "a write", enter: "write in a; write as 7 in a"},
		{danger: "siblings lose updates", story: "a write; b write in a", wait: "write in a", enter: "write in b"},
		{danger: "an older context walks in", story: "a write; b write in a; c write in b", wait: "write in a; write in b"},
		{danger: "a hold that is over shuts its outer one", story: "a write; b write in a; free b", enter: "write in a; write in b", wait: "write"},
		{danger: "the outer hold ends first, and its context still opens", story: "a write; b write in a; free a", wait: "write in a", enter: "write in b"},
		{danger: "a free name stays shut", story: "a write; b write in a; free a; free b", enter: "write; write in a; write as 7"},
		{danger: "a hold of another name between them hides the outer one", story: "a write; x other in a", enter: "write in x"},
		{danger: "a hold of another name opens this one", story: "x other; a write", wait: "write in x"},

		{danger: "an owner waits for itself", story: "a write as 7", enter: "write as 7; write in a", wait: "write as 8"},
		{danger: "an owner in a middleware lets all its goroutines in", story: "a write as 7; b write in a", wait: "write as 7; write in a"},
		{danger: "an owner's holds end out of order, and it is shut out", story: "a write as 7; b write as 7; free a", enter: "write as 7", wait: "write in a"},
		{danger: "an owner is inside though it starts outside", story: "a write; b write in a", wait: "write as 7"},
		{danger: "an inner owner waits for itself", story: "a write; b write as 7 in a", enter: "write as 7 in a; write in b", wait: "write in a; write as 8 in a"},

		{danger: "readers keep each other out", story: "a read", enter: "read; read in a; read as 7", wait: "write"},
		{danger: "a reader that wants to write waits for itself", story: "a read; b read", upgrade: "write in a; write in b"},
		{danger: "a reader slips in beside the writer", story: "a write", wait: "read; read as 7", enter: "read in a"},
		{danger: "a writer's readers keep each other out", story: "a write; b read in a", enter: "read in a; read in b; write in b", wait: "write in a; read"},
		{danger: "a reader slips in beside a writer further in", story: "a write; b read in a; c write in b", wait: "read in a; read in b", enter: "read in c"},
		{danger: "a writer that goes on reading writes again", story: "a write; b read in a; free a", upgrade: "write in b", enter: "read", wait: "write"},
	} {
		t.Run(c.danger, func(t *testing.T) {
			s := tell(t, c.story)
			for _, want := range []struct {
				calls string
				ok    bool
				err   error
			}{{c.enter, true, nil}, {c.wait, false, nil}, {c.upgrade, false, errs.ErrUpgrade}} {
				for call := range strings.SplitSeq(want.calls, "; ") {
					if call == "" {
						continue
					}
					mode, place := s.call(call)
					_, ok, err := s.entry.canGrantLocked(place, mode)
					require.ErrorIs(t, err, want.err, call)
					require.Equal(t, want.ok, ok, call)
				}
			}
		})
	}
}

// What another client holds in the same process is nothing that one of this client comes from.
func TestHoldsOfAnotherClientOpenNothing(t *testing.T) {
	ours, theirs := tell(t, "a write"), tell(t, "b write")
	_, ok, err := ours.entry.canGrantLocked(&owner.Scope{Holds: []owner.Hold{theirs.holds["b"]}}, Write)
	require.NoError(t, err)
	require.False(t, ok)
}

// Else a lock that isn't re-entrant would refuse it, and others would be told that they wait for
// themselves.
func TestNobodyIsInsideAHoldThatIsOver(t *testing.T) {
	s := tell(t, "a write; free a; b write")
	require.Nil(t, s.entry.liveEnclosingLocked(&owner.Scope{Holds: []owner.Hold{s.holds["a"]}}))
	s = tell(t, "a write; b write in a; free b")
	require.Same(t, s.holds["a"], s.entry.liveEnclosingLocked(&owner.Scope{Holds: []owner.Hold{s.holds["b"]}}))
}

func TestWhichHoldUnlockMeans(t *testing.T) {
	for _, c := range []struct{ danger, story, call, want string }{
		{"a stranger unlocks", "a write", "write as 7", ""},
		{"the outer hold ends before the inner one", "a write; b write in a", "write in a", "b"},
		{"what was taken further in stays", "a write as 7; b write in a", "write as 7", "b"},
		{"a hold's own context can't unlock it", "a write; b write in a", "write in b", "b"},
		{"a hold ends twice", "a write; b write in a; free b", "write in b", "a"},
		{"the other mode ends", "a write; b read in a", "write in a", "a"},
		{"the other mode ends, further in", "a write; b read in a", "read in a", "b"},
		{"the other mode ends, further out", "a write; b read in a", "write in b", "a"},
		{"a hold that is over ends once more", "a write; b read in a; free a", "write in b", ""},
		{"an earlier sibling ends", "a write; b read in a; c read in a", "read in a", "c"},
		{"another reader ends", "a read as 7; b read as 8", "read as 7", "a"},
	} {
		t.Run(c.danger, func(t *testing.T) {
			s := tell(t, c.story)
			mode, place := s.call(c.call)
			require.Equal(t, c.want, s.named(s.entry.unlockTargetLocked(place, mode)))
		})
	}
}

func TestHowManyHoldsACallShares(t *testing.T) {
	for _, c := range []struct {
		danger, story, call string
		want                int
	}{
		{"a stranger counts", "a write; b write in a", "write", 0},
		{"only those further out count", "a write; b write in a", "write in a", 2},
		{"only those further in count", "a write; b write in a", "write in b", 2},
		{"a hold that is over counts", "a write; b write in a; free a", "write in b", 1},
		{"other readers count", "a read; b read; c read in a", "read in c", 2},
		{"the other mode counts", "a write; b read in a; c read in a", "write in c", 1},
	} {
		t.Run(c.danger, func(t *testing.T) {
			s := tell(t, c.story)
			mode, place := s.call(c.call)
			require.Equal(t, c.want, s.entry.holdCountLocked(place, mode))
		})
	}
}
