package lock

import (
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// grantSet is the live grants of an entry. Its counts and indexes spare every call a scan of them, because
// a read lock can have tens of thousands.
type grantSet struct {
	roster[*grant] // oldest first

	live counts
	// epoch changes when a grant ends before one that is nested in it, which invalidates every grant.chain.
	epoch uint64
	index *grantIndex // nil until a grant needs it
}

// grantIndex lists the grants that have some property.
type grantIndex struct {
	byOwner   rosters[*grant] // by the ID of their explicit owner
	enclosed  roster[*grant]  // their context derives from a hold of any lock
	fenced    roster[*grant]  // they have a fencing token
	reserving roster[*grant]  // they have a minimum hold time
}

func (s *grantSet) len() int { return s.live.total() }

func (s *grantSet) ensureIndex() *grantIndex {
	if s.index == nil {
		s.index = &grantIndex{}
	}
	return s.index
}

// add adds a new grant.
func (s *grantSet) add(g *grant) {
	g.seq = hold.NewID()
	g.root = g
	g.chain, g.chainEpoch = s.chainCounts(g.parent), s.epoch
	g.chain[g.kind.Mode]++
	if g.parent != nil {
		g.root = g.parent.root
		g.root.hasRead = g.root.hasRead || g.kind.Mode == Read
		g.parent.isParent = true
	}
	s.push(g)
	s.live[g.kind.Mode]++
	if o := g.scope.Owner; o != nil {
		s.ensureIndex().byOwner.push(o.ID(), g)
	}
	if len(g.scope.Holds) > 0 {
		s.ensureIndex().enclosed.push(g)
	}
	if g.token > 0 {
		s.ensureIndex().fenced.push(g)
	}
}

// end removes a live grant.
func (s *grantSet) end(g *grant) {
	if g.isParent && g != s.last() {
		s.epoch++
	}
	g.state = grantEnded
	s.live[g.kind.Mode]--
	if o := g.scope.Owner; o != nil {
		s.index.byOwner.prune(o.ID())
	}
}

// reserve raises the end of the minimum hold time of a live grant.
func (s *grantSet) reserve(g *grant, until serverMillis) {
	if g.reservedUntil == 0 && until > 0 {
		s.ensureIndex().reserving.push(g)
	}
	g.reservedUntil = max(g.reservedUntil, until)
}

// reservedUntil returns the end of the longest minimum hold time, or 0.
func (s *grantSet) reservedUntil() (until serverMillis) {
	if s.index != nil && !s.index.reserving.isEmpty() {
		for g := range s.index.reserving.all() {
			until = max(until, g.reservedUntil)
		}
	}
	return until
}

// token returns the latest fencing token, or 0.
func (s *grantSet) token() int64 {
	if s.index == nil || s.index.fenced.isEmpty() {
		return 0
	}
	return s.index.fenced.last().token
}

// ofOwner returns the grants of an explicit owner, or nil if there are none. o may be nil.
func (s *grantSet) ofOwner(o *owner.Owner) *roster[*grant] {
	if o == nil || s.index == nil {
		return nil
	}
	return s.index.byOwner.get(o.ID())
}

// chainCounts counts the live grants among g and its ancestors. g is live or nil.
func (s *grantSet) chainCounts(g *grant) (holds counts) {
	var outdated []*grant
	for ; g != nil && g.chainEpoch != s.epoch; g = g.parent {
		g.parent = g.parent.nearestLive()
		outdated = append(outdated, g)
	}
	if g != nil {
		holds = g.chain
	}
	for _, g := range slices.Backward(outdated) {
		holds[g.kind.Mode]++
		g.chain, g.chainEpoch = holds, s.epoch
	}
	return holds
}

// nearestLive returns g if it is live, or else its nearest live ancestor, or nil. g may be nil.
func (g *grant) nearestLive() *grant {
	for g != nil && !g.isLive() {
		g = g.parent
	}
	return g
}
