package owner

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fakeHold is a hold of the lock with a number.
type fakeHold struct {
	scope *Scope
	lock  int
	asked *int // counts the calls of Scope; may be nil
}

func (h *fakeHold) LockKey() LockKey { return h.lock }

func (h *fakeHold) Scope() *Scope {
	if h.asked != nil {
		*h.asked++
	}
	return h.scope
}

// inside returns the scope of a context that derives from the holds.
func inside(holds ...Hold) *Scope { return NewScope(holds...) }

// A scope is within its enclosing holds. An explicit owner starts outside them.
func TestWithinFollowsEnclosingHolds(t *testing.T) {
	ctx := context.Background()
	require.Equal(t, &Scope{}, ScopeOf(ctx))
	explicit := New()
	require.Same(t, explicit, From(With(ctx, explicit)))
	outer := inside(&fakeHold{scope: &Scope{}})
	nested := inside(&fakeHold{scope: outer})
	require.True(t, nested.Within(outer))
	require.False(t, outer.Within(nested))
	require.False(t, nested.Within(ScopeOf(ctx)), "nothing is within the empty scope")
	ctx = context.WithValue(ctx, ContextKey{}, nested)
	require.False(t, ScopeOf(With(ctx, explicit)).Within(outer), "an explicit owner starts outside")
	require.True(t, ScopeOf(WithInner(ctx, explicit)).Within(outer), "WithInner keeps the enclosing holds")
}

// Each level is a quorum with two members on time and one that joins when all levels exist.
func TestLookupsVisitEachHoldOnce(t *testing.T) {
	const levels = 100
	var asked int
	scopes := []*Scope{{}}
	var late []*LateHolds
	for i := range levels {
		parent := scopes[i]
		require.Nil(t, parent.Nearest(3*i))
		late = append(late, &LateHolds{})
		scopes = append(scopes, inside(&fakeHold{parent, 3 * i, &asked}, &fakeHold{parent, 3*i + 1, &asked}, late[i]))
	}
	innermost := scopes[levels]
	for i, set := range late {
		h := &fakeHold{scopes[i], 3*i + 2, &asked}
		require.Nil(t, innermost.Nearest(h.lock))
		set.Add([]Hold{h})
		if i%2 == 0 {
			set.Close()
		}
		require.Same(t, h, innermost.Nearest(h.lock))
		require.True(t, innermost.Within(scopes[i+1]))
	}
	require.LessOrEqual(t, asked, 3*levels)
	require.Len(t, innermost.index().open, levels/2)
}

// The index gives the answers of a walk over random trees of holds, owners and quorums.
func TestIndexAgreesWithAWalk(t *testing.T) {
	const locks = 40
	random := rand.New(rand.NewPCG(1, 2))
	owners := []*Owner{nil, nil, nil, Named("a"), Named("b")}
	scopes := []*Scope{{}}
	parents := make(map[*Scope]*Scope)
	for range 150 {
		caller := *scopes[max(0, len(scopes)-1-random.IntN(5))]
		caller.Owner = owners[random.IntN(len(owners))]
		parents[&caller] = nil
		if len(caller.Holds) > 0 {
			parents[&caller] = caller.Holds[0].Scope()
		}
		var holds []Hold
		for _, lock := range random.Perm(locks)[:1+random.IntN(3)] {
			holds = append(holds, &fakeHold{scope: &caller, lock: lock})
		}
		scopes = append(scopes, inside(holds...))
		parents[scopes[len(scopes)-1]] = &caller
	}
	for s := range parents {
		nearest := make(map[int]Hold)
		var ids []ID
		for at := s; at != nil; at = parents[at] {
			if id := at.ID(); id != (ID{}) && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
			for _, h := range at.Holds {
				if lock := h.(*fakeHold).lock; nearest[lock] == nil {
					nearest[lock] = h
				}
			}
		}
		for lock := range locks {
			require.True(t, nearest[lock] == s.Nearest(lock))
		}
		for outer := range parents {
			if slices.Contains(ids, outer.ID()) != s.Within(outer) {
				t.Fatalf("Within = %v", s.Within(outer))
			}
		}
		lineage, ok := s.Lineage(len(scopes))
		require.True(t, ok)
		require.Equal(t, len(ids), len(lineage))
		require.False(t, slices.ContainsFunc(ids, func(id ID) bool { return !slices.Contains(lineage, id) }))
	}
	_, ok := scopes[len(scopes)-1].Lineage(3)
	require.False(t, ok)
}

func TestTrieKeepsKeysWithTheSameHash(t *testing.T) {
	leaf := func(lock, depth int) *trie {
		return &trie{hash: 7, entries: []indexEntry{{key: indexKey{lock: lock}, depth: depth}}}
	}
	both := leaf(1, 1).union(leaf(2, 2), 0).union(leaf(1, 3), 0).union(leaf(2, 1), 0)
	require.Equal(t, slices.Concat(leaf(1, 3).entries, leaf(2, 2).entries), both.entries)
}

// yieldingHold lets other goroutines run while an index is built.
type yieldingHold struct {
	fakeHold
	asked *atomic.Int64
}

func (h *yieldingHold) Scope() *Scope {
	h.asked.Add(1)
	runtime.Gosched()
	return h.scope
}

// A query of a multi lock looks up each member on a goroutine of its own.
func TestConcurrentLookupsBuildTheIndexOnce(t *testing.T) {
	const members = 100
	var asked atomic.Int64
	scope := &Scope{}
	for i := range members {
		scope = inside(&yieldingHold{fakeHold{scope: scope, lock: i}, &asked})
	}
	var lookups sync.WaitGroup
	for i := range members {
		lookups.Go(func() { assert.NotNil(t, scope.Nearest(i)) })
	}
	lookups.Wait()
	require.EqualValues(t, members, asked.Load())
}
