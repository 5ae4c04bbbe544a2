package lock

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
	"github.com/holdfast-go/holdfast/watchdog"
)

// holdTree is an entry whose grants are built from a list of events, separated by semicolons:
//
//	a write            a is acquired with a plain context
//	b read in a        b is acquired with the context of a
//	c write as 7       by explicit owner 7, outside all holds
//	d write as 7 in a  by explicit owner 7, with a context that derives from a
//	e other in a       e is a hold of another lock
//	release a          a ends
type holdTree struct {
	t     *testing.T
	entry *entry
	holds map[string]*grant
}

func newHoldTree(t *testing.T, text string) *holdTree {
	e := &entry{table: &table{}, svc: &core.Services{Notify: &notify.Notifier{}, Drain: drain.New(drain.Config{}), Renewer: &renewal.Renewer{Watchdog: &watchdog.Watchdog{}}}, active: &activity{}}
	s := &holdTree{t: t, entry: e, holds: make(map[string]*grant)}
	for event := range strings.SplitSeq(text, "; ") {
		name, call, _ := strings.Cut(event, " ")
		switch {
		case name == "release":
			require.Equal(t, grantActive, s.entry.endGrantLocked(s.holds[call], errs.ErrReleased))
		case strings.HasPrefix(call, "other"):
			_, scope := s.parseCall(call)
			other := &entry{table: s.entry.table, svc: s.entry.svc, id: entryKey{key: "other"}}
			s.holds[name] = other.addGrantLocked(time.Now(), &request{kind: &Kind{}, scope: *scope}, nil, 0, grantActive)
		default:
			mode, scope := s.parseCall(call)
			parent, ok, err := s.entry.canGrantLocked(scope, mode)
			require.NoError(t, err, event)
			require.True(t, ok, event)
			s.holds[name] = s.entry.addGrantLocked(time.Now(), &request{kind: &Kind{Mode: mode}, scope: *scope}, parent, 0, grantActive)
			s.holds[name].useLease(e.leaseForLocked(&request{kind: &Kind{Mode: mode}, lease: time.Minute}, time.Now(), time.Minute))
		}
	}
	return s
}

// parseCall parses the mode and scope of a call, such as "write as 7 in a".
func (s *holdTree) parseCall(text string) (Mode, *owner.Scope) {
	mode, scope := Write, &owner.Scope{}
	if strings.HasPrefix(text, "read") {
		mode = Read
	}
	words := strings.Fields(text)
	for i, word := range words {
		switch word {
		case "as":
			scope.Owner = owner.Named(words[i+1])
		case "in":
			require.Contains(s.t, s.holds, words[i+1])
			scope.Holds = []owner.Hold{s.holds[words[i+1]]}
		}
	}
	return mode, scope
}

// nameOf returns the name of g, or "" if g is nil.
func (s *holdTree) nameOf(g *grant) string {
	for name, other := range s.holds {
		if other == g {
			return name
		}
	}
	return ""
}

// Two goroutines share an owner. One unlocks while Redis has yet to confirm the other's re-entry.
func TestUnlockSkipsAPendingReentry(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		first, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		reentry := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, s.lock(s.plain).Unlock(ctx) })
		synctest.Wait()
		close(proceed)
		got := <-reentry
		require.NoError(t, got.err)
		require.NoError(t, (<-unlocked).err)
		require.ErrorIs(t, first.Unlock(ctx), errs.ErrNotHeld)
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// The timer of an earlier re-entry must not sync a later one early, and a later one must not postpone an earlier one.
func TestReentryIsSyncedOnlyAfterItsOwnDelay(t *testing.T) {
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

		longLived, err := l.Lock(outer.Context())
		require.NoError(t, err)
		time.Sleep(reentrySyncDelay - time.Microsecond)
		_, err = l.Lock(longLived.Context()) // must not postpone the sync
		require.NoError(t, err)
		require.Equal(t, before, s.sent())
		synctest.Sleep(time.Microsecond)
		require.Equal(t, before+1, s.sent())
		require.Equal(t, 3, s.lastCount())
	})
}

// A handler, a service and a repository each take the same lock.
func TestShortNestedHoldsSendNoCommand(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.mustLock(t, t.Context())
		before := s.sent()
		middle := s.mustLock(t, outer.Context())
		require.NoError(t, s.mustLock(t, middle.Context()).Unlock(t.Context()))
		require.NoError(t, middle.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, before, s.sent())
	})
}

// Neither their time in the local queue nor a long hold before them counts towards reentrySyncDelay.
func TestShortHoldsOfSiblingsSendNoCommand(t *testing.T) {
	for first, commands := range map[time.Duration]int{time.Millisecond: 0, 2 * reentrySyncDelay: 2} {
		runInBubble(t, func(t *testing.T, s *fakeRedis) {
			outer := s.mustLock(t, t.Context())
			before := s.sent()
			ahead := s.mustLock(t, outer.Context())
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
			time.Sleep(2 * reentrySyncDelay)
			require.Equal(t, commands, s.sent()-before)
		})
	}
}

func TestGrantRequiresThatConflictingHoldsEncloseTheCall(t *testing.T) {
	for _, c := range []struct{ name, holds, granted, blocked, upgrade string }{
		{name: "an unrelated call is blocked", holds: "a write", blocked: "write; write as 7"},
		{name: "a nested call re-enters", holds: "a write", granted: "write in a; write as 7 in a"},
		{name: "siblings exclude each other", holds: "a write; b write in a", blocked: "write in a", granted: "write in b"},
		{name: "the context of an outer hold is blocked", holds: "a write; b write in a; c write in b", blocked: "write in a; write in b"},
		{name: "an ended hold falls back to its parent", holds: "a write; b write in a; release b", granted: "write in a; write in b", blocked: "write"},
		{name: "an ended outer hold allows no re-entry", holds: "a write; b write in a; release a", blocked: "write in a", granted: "write in b"},
		{name: "a free lock is granted to any call", holds: "a write; b write in a; release a; release b", granted: "write; write in a; write as 7"},
		{name: "re-entry passes through a hold of another lock", holds: "a write; x other in a", granted: "write in x"},
		{name: "a hold of another lock allows no re-entry", holds: "x other; a write", blocked: "write in x"},

		{name: "an owner re-enters", holds: "a write as 7", granted: "write as 7; write in a", blocked: "write as 8"},
		{name: "a nested hold blocks its owner's other calls", holds: "a write as 7; b write in a", blocked: "write as 7; write in a"},
		{name: "an owner re-enters after its first hold ends", holds: "a write as 7; b write as 7; release a", granted: "write as 7", blocked: "write in a"},
		{name: "an owner outside all holds is blocked", holds: "a write; b write in a", blocked: "write as 7"},
		{name: "an inner owner re-enters", holds: "a write; b write as 7 in a", granted: "write as 7 in a; write in b", blocked: "write in a; write as 8 in a"},

		{name: "readers share the lock", holds: "a read", granted: "read; read in a; read as 7", blocked: "write"},
		{name: "a reader can't upgrade", holds: "a read; b read", upgrade: "write in a; write in b"},
		{name: "a writer blocks unrelated readers", holds: "a write", blocked: "read; read as 7", granted: "read in a"},
		{name: "a writer's nested readers share the lock", holds: "a write; b read in a", granted: "read in a; read in b; write in b", blocked: "write in a; read"},
		{name: "a nested writer blocks outer readers", holds: "a write; b read in a; c write in b", blocked: "read in a; read in b", granted: "read in c"},
		{name: "a downgraded writer can't upgrade", holds: "a write; b read in a; release a", upgrade: "write in b", granted: "read", blocked: "write"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newHoldTree(t, c.holds)
			for _, want := range []struct {
				calls string
				ok    bool
				err   error
			}{{c.granted, true, nil}, {c.blocked, false, nil}, {c.upgrade, false, errs.ErrUpgrade}} {
				for call := range strings.SplitSeq(want.calls, "; ") {
					if call == "" {
						continue
					}
					mode, scope := s.parseCall(call)
					_, ok, err := s.entry.canGrantLocked(scope, mode)
					require.ErrorIs(t, err, want.err, call)
					require.Equal(t, want.ok, ok, call)
				}
			}
		})
	}
}

func TestHoldOfAnotherClientAllowsNoReentry(t *testing.T) {
	ours, theirs := newHoldTree(t, "a write"), newHoldTree(t, "b write")
	_, ok, err := ours.entry.canGrantLocked(&owner.Scope{Holds: []owner.Hold{theirs.holds["b"]}}, Write)
	require.NoError(t, err)
	require.False(t, ok)
}

// Otherwise a non-reentrant lock would reject the call, and other locks would warn of a self-deadlock.
func TestEndedHoldEnclosesNothing(t *testing.T) {
	s := newHoldTree(t, "a write; release a; b write")
	require.Nil(t, s.entry.liveEnclosingLocked(&owner.Scope{Holds: []owner.Hold{s.holds["a"]}}))
	s = newHoldTree(t, "a write; b write in a; release b")
	require.Same(t, s.holds["a"], s.entry.liveEnclosingLocked(&owner.Scope{Holds: []owner.Hold{s.holds["b"]}}))
}

func TestUnlockChoosesTheLatestHoldOfItsScope(t *testing.T) {
	for _, c := range []struct{ name, holds, call, want string }{
		{"none for an unrelated owner", "a write", "write as 7", ""},
		{"the inner hold first", "a write; b write in a", "write in a", "b"},
		{"an owner's nested hold first", "a write as 7; b write in a", "write as 7", "b"},
		{"the hold of the context itself", "a write; b write in a", "write in b", "b"},
		{"the parent of an ended hold", "a write; b write in a; release b", "write in b", "a"},
		{"not a nested hold of the other mode", "a write; b read in a", "write in a", "a"},
		{"a nested hold of the same mode", "a write; b read in a", "read in a", "b"},
		{"an enclosing hold of the same mode", "a write; b read in a", "write in b", "a"},
		{"not an ended parent", "a write; b read in a; release a", "write in b", ""},
		{"the latest sibling", "a write; b read in a; c read in a", "read in a", "c"},
		{"not another owner's read hold", "a read as 7; b read as 8", "read as 7", "a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newHoldTree(t, c.holds)
			mode, scope := s.parseCall(c.call)
			require.Equal(t, c.want, s.nameOf(s.entry.unlockTargetLocked(scope, mode)))
		})
	}
}

func TestHoldCountIncludesTheHoldsWithTheSameRoot(t *testing.T) {
	for _, c := range []struct {
		name, holds, call string
		want              int
	}{
		{"none for an unrelated call", "a write; b write in a", "write", 0},
		{"nested holds count", "a write; b write in a", "write in a", 2},
		{"enclosing holds count", "a write; b write in a", "write in b", 2},
		{"ended holds don't count", "a write; b write in a; release a", "write in b", 1},
		{"unrelated readers don't count", "a read; b read; c read in a", "read in c", 2},
		{"the other mode doesn't count", "a write; b read in a; c read in a", "write in c", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newHoldTree(t, c.holds)
			mode, scope := s.parseCall(c.call)
			require.Equal(t, c.want, s.entry.holdCountLocked(scope, mode))
		})
	}
}

func TestNestingBeyondTheLimitIsInvalid(t *testing.T) {
	invariantChecks.Store(false) // each check is linear in the depth
	defer EnableInvariantChecks()
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx := owner.With(t.Context(), owner.Named("7"))
		for range maxDepth {
			s.mustLock(t, ctx)
		}
		_, err := s.lock(s.plain).Lock(ctx)
		require.ErrorIs(t, err, errs.ErrInvalid)
		require.NoError(t, s.lock(s.plain).Unlock(ctx))
		s.mustLock(t, ctx)
	})
}

func TestNestedHoldsEndInMemoryAndTheOuterHoldReportsALoss(t *testing.T) {
	const depth = 200
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx := owner.With(t.Context(), owner.Named("7"))
		for range depth {
			s.mustLock(t, ctx)
		}
		time.Sleep(2 * reentrySyncDelay)
		require.Equal(t, depth, s.lastCount())
		s.setFault(delayCommand)
		before, start := s.sent(), time.Now()
		for range depth - 1 {
			require.NoError(t, s.lock(s.plain).Unlock(ctx))
		}
		require.Zero(t, time.Since(start))
		time.Sleep(time.Second)
		require.Equal(t, 1, s.lastCount())
		require.Equal(t, before+1, s.sent())
		s.holdElsewhere(time.Minute)
		require.ErrorIs(t, s.lock(s.plain).Unlock(ctx), errs.ErrLost)
	})
}
