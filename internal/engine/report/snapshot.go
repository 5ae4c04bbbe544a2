package report

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Source has waits or holds of a client. A snapshot asks all sources for their waits, and then for their holds.
type Source interface {
	// ReportWaits calls AddWait for the blocked calls of each name that has a slow wait or a long hold.
	ReportWaits(*Snapshot)
	// ReportHolds calls AddHold for each hold, name by name and oldest first. It reports whether anything is held or
	// waited for, however briefly.
	ReportHolds(*Snapshot) (active bool)
}

// LocalItem is a wait or a hold of this client.
type LocalItem struct {
	ID        uint64
	Name, Key string
	Kind      string
	Role      hold.Role
	Since     time.Time
	Site      hold.CallSite

	count int // of those that it stands for
}

// LocalHold is a hold or permit of this client.
type LocalHold struct {
	LocalItem
	HolderID string
	Owner    *owner.Owner // its explicit owner, or nil

	youngest time.Time // when the last of those that it stands for began
}

// LocalWait is a blocked call of this client. The fields are those of Wait.
type LocalWait struct {
	LocalItem
	Scope        *owner.Scope
	Reenters     uint64
	Blocker      string
	BehindWriter bool
	// Behind means that other clients are ahead in the lock's queue. It isn't stored.
	Behind bool
	// Unpublished means that it is only logged, and left out of the report.
	Unpublished bool
	// NotBefore hides a wait of BeginWait until that time, however early Since is.
	NotBefore time.Time
	// LastError returns the error of the call's latest command, or nil if that got a reply. It may be nil.
	LastError func() error
	// Fail makes the call return err, if it still waits. It is nil unless the call waits for a lock.
	Fail func(err error)
}

// Enclosing is implemented by the holds in a scope that can be reported.
type Enclosing interface {
	// ReportTo describes the hold. It returns false if the hold has ended, or belongs to the client of another reporter.
	ReportTo(*Reporter) (LocalHold, bool)
}

const (
	// maxEnclosing is how many enclosing holds of a wait are examined.
	maxEnclosing = 64
	// maxCandidates is more holds than fit into a report.
	maxCandidates = 400
)

// Snapshot is the waits and the long holds of a client at about one moment.
type Snapshot struct {
	// Now is a time before anything was added.
	Now time.Time

	reporter *Reporter
	wanted   map[Text]bool // the keys that this client or another waits for

	waits   []*waitGroup
	groups  map[groupKey]*waitGroup
	byOwner map[string][]*waitGroup // by the explicit owners in their scopes
	inside  map[uint64]bool         // the holds that enclose a wait

	unpublished []*waitGroup     // each has one call
	explained   map[callKey]bool // see Explain

	run       []rankedHold // of the name that is being added
	holds     []rankedHold
	longHolds int                  // including those that are no candidates
	lastShort map[string]time.Time // by key: when the last hold began that is too young to be reported
}

// waitGroup is the calls that wait for the same name at the same line, inside the same holds. Its LocalWait is the oldest.
type waitGroup struct {
	LocalWait
	fails    []func(error)
	inside   []LocalHold
	detached bool // see Wait.Detached
}

type groupKey struct {
	key, kind string
	site      hold.CallSite
	scope     owner.ID
}

// callKey identifies the calls that wait for one name at one line.
type callKey struct {
	key  string
	site hold.CallSite
}

// rankedHold is a hold with its priority for a place in the report.
type rankedHold struct {
	LocalHold
	wanted bool
}

// IsSlow reports whether something that began at since is old enough to be reported.
func (s *Snapshot) IsSlow(since time.Time) bool { return s.Now.Sub(since) >= Slow }

// NewWaitID returns an ID that no wait of the client has had.
func (s *Snapshot) NewWaitID() uint64 { return s.reporter.lastWaitID.Add(1) }

// Explain records that another warning has explained the wait for a key at a line.
func (s *Snapshot) Explain(key string, site hold.CallSite) { s.explained[callKey{key, site}] = true }

// AddWait adds a blocked call. It doesn't block.
func (s *Snapshot) AddWait(w LocalWait) {
	if w.Unpublished {
		s.unpublished = append(s.unpublished, &waitGroup{LocalWait: w})
		return
	}
	key := groupKey{key: w.Key, kind: w.Kind, site: w.Site}
	if s.IsSlow(w.Since) { // a younger wait is only counted
		key.scope = w.Scope.ID()
	} else {
		w.Scope = &owner.Scope{}
		w.Fail = nil
	}
	g := s.groups[key]
	if g == nil {
		g = &waitGroup{LocalWait: w}
		s.groups[key] = g
		s.waits = append(s.waits, g)
	} else if w.Since.Before(g.Since) {
		w.count = g.count
		g.LocalWait = w
	}
	g.count++
	if w.Fail != nil {
		g.fails = append(g.fails, w.Fail)
	}
}

// findEnclosing records the holds from which the contexts of the waits derive, up to that of a detached owner.
func (s *Snapshot) findEnclosing() {
	for _, g := range s.waits {
		s.wanted[Shorten(g.Key)] = true
		var owners []string
		for queue, n := []*owner.Scope{g.Scope}, 0; len(queue) > 0 && n < maxEnclosing; queue = queue[1:] {
			if o := queue[0].Owner; o != nil && !o.IsInternal() && !slices.Contains(owners, o.ID()) {
				owners = append(owners, o.ID())
				s.byOwner[o.ID()] = append(s.byOwner[o.ID()], g)
			}
			for _, h := range queue[0].Holds {
				n++
				if outer := h.Scope(); outer.Owner.IsDetached() {
					g.detached = true
				} else {
					queue = append(queue, outer)
				}
				if enclosing, ok := h.(Enclosing); ok {
					if local, ok := enclosing.ReportTo(s.reporter); ok {
						s.enclose(g, local)
					}
				}
			}
		}
	}
}

func (s *Snapshot) enclose(g *waitGroup, h LocalHold) {
	if len(g.inside) < maxEnclosing && !slices.ContainsFunc(g.inside, func(other LocalHold) bool { return other.ID == h.ID }) {
		h.count = 1
		h.youngest = h.Since
		g.inside = append(g.inside, h)
		s.inside[h.ID] = true
	}
}

// AddHold adds a hold. It doesn't block.
func (s *Snapshot) AddHold(h LocalHold) {
	if h.Owner != nil { // all holds of an explicit owner enclose its calls, as those of a thread do
		for _, g := range s.byOwner[h.Owner.ID()] {
			s.enclose(g, h)
		}
	}
	if !s.IsSlow(h.Since) {
		s.lastShort[h.Key] = task.Later(s.lastShort[h.Key], h.Since)
		return
	}
	s.longHolds++
	continuesRun := len(s.run) > 0 && s.run[0].Key == h.Key && s.run[0].HolderID == h.HolderID
	if len(s.run) > 0 && !continuesRun {
		s.endRun()
	}
	isSame := func(other rankedHold) bool {
		return other.Site == h.Site && other.Kind == h.Kind && !s.inside[other.ID] && !s.inside[h.ID]
	}
	if i := slices.IndexFunc(s.run[:min(len(s.run), maxEnclosing)], isSame); i >= 0 {
		s.run[i].count++
		s.run[i].youngest = task.Later(s.run[i].youngest, h.Since)
		return
	}
	h.count = 1
	h.youngest = h.Since
	s.run = append(s.run, rankedHold{h, s.wanted[Shorten(h.Key)]})
}

// endRun moves the holds of one name to the candidates, whose number stays bounded.
func (s *Snapshot) endRun() {
	s.holds = append(s.holds, s.run...)
	s.run = s.run[:0]
	if len(s.holds) > 4*maxCandidates {
		s.rankHolds()
	}
}

// rankHolds keeps the best candidates: those that somebody waits for, and then the oldest.
func (s *Snapshot) rankHolds() {
	slices.SortFunc(s.holds, func(a, b rankedHold) int {
		return cmp.Or(trueFirst(a.wanted, b.wanted), a.compare(&b.LocalItem))
	})
	s.holds = s.holds[:min(len(s.holds), maxCandidates)]
}

// rankWaits puts the waits that can be part of a deadlock first, and then the oldest.
func (s *Snapshot) rankWaits() {
	isWanted := func(h LocalHold) bool { return s.wanted[Shorten(h.Key)] }
	blocksOthers := make(map[*waitGroup]bool)
	for _, g := range s.waits {
		slices.SortStableFunc(g.inside, func(a, b LocalHold) int { return trueFirst(isWanted(a), isWanted(b)) })
		blocksOthers[g] = len(g.inside) > 0 && isWanted(g.inside[0])
	}
	slices.SortFunc(s.waits, func(a, b *waitGroup) int {
		return cmp.Or(trueFirst(blocksOthers[a], blocksOthers[b]), trueFirst(len(a.inside) > 0, len(b.inside) > 0), a.compare(&b.LocalItem))
	})
}

// compare orders items by age, but puts those last that are expected to be old.
func (i *LocalItem) compare(other *LocalItem) int {
	return cmp.Or(trueFirst(i.Role != hold.Standing, other.Role != hold.Standing), i.Since.Compare(other.Since), cmp.Compare(i.ID, other.ID))
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// takeSnapshot collects from all sources. active is whether a later snapshot may find something.
func (r *Reporter) takeSnapshot() (s *Snapshot, active bool) {
	s = &Snapshot{
		Now:       time.Now(),
		reporter:  r,
		wanted:    make(map[Text]bool),
		groups:    make(map[groupKey]*waitGroup),
		byOwner:   make(map[string][]*waitGroup),
		inside:    make(map[uint64]bool),
		explained: make(map[callKey]bool),
		lastShort: make(map[string]time.Time),
	}
	for _, key := range r.wantedByOthers {
		s.wanted[key] = true
	}
	sources := append(r.cfg.Sources(), &r.calls)
	for _, source := range sources {
		source.ReportWaits(s)
	}
	s.findEnclosing()
	for _, source := range sources {
		active = source.ReportHolds(s) || active
	}
	s.endRun()
	s.rankHolds()
	s.rankWaits()
	return s, active
}
