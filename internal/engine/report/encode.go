package report

import (
	"encoding/json"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

const (
	// maxPartSize keeps the two parts of a report below 64 KB.
	maxPartSize = 30_000
	// maxInside is how many enclosing holds of a wait are reported.
	maxInside = 16
)

// encodeWaits returns as many waits as fit into one part, with the holds that enclose them.
func (s *Snapshot) encodeWaits(breakable bool) (p part) {
	size := 0
	for _, g := range s.waits {
		if size > maxPartSize {
			p.Omitted += g.count
			continue
		}
		w := s.waitRecord(g, breakable)
		added := []Hold{}
		for _, h := range g.inside[:min(len(g.inside), maxInside)] {
			w.Inside = append(w.Inside, h.ID)
			if p.Hold(h.ID) == nil {
				added = append(added, s.holdRecord(&h))
			}
		}
		if size += sizeOf(part{Waits: []Wait{w}, Holds: added}); size > maxPartSize {
			p.Omitted += g.count
		} else {
			p.Waits = append(p.Waits, w)
			p.Holds = append(p.Holds, added...)
		}
	}
	return p
}

// encodeHolds returns as many of the holds as fit into one part, without those that waits has.
func (s *Snapshot) encodeHolds(waits *part) (p part) {
	size := 0
	included := len(waits.Holds)
	for _, candidate := range s.holds {
		if waits.Hold(candidate.ID) != nil {
			continue
		}
		h := s.holdRecord(&candidate.LocalHold)
		if size += sizeOf(part{Holds: []Hold{h}}); size > maxPartSize {
			break
		}
		p.Holds = append(p.Holds, h)
		included += h.Count
	}
	p.Omitted = max(s.longHolds-included, 0)
	return p
}

func (s *Snapshot) item(i *LocalItem) Item {
	item := Item{
		ID:    i.ID,
		Key:   Shorten(i.Key),
		Kind:  i.Kind,
		Role:  i.Role,
		Count: i.count,
		Age:   max(s.Now.Sub(i.Since), 0).Milliseconds(),
		Where: i.Site.String(),
	}
	if i.Name != i.Key {
		item.Name = Shorten(i.Name)
	}
	return item
}

func (s *Snapshot) holdRecord(h *LocalHold) Hold {
	youngest := max(s.Now.Sub(task.Later(h.youngest, s.lastShort[h.Key])), 0).Milliseconds()
	return Hold{Item: s.item(&h.LocalItem), Owner: Shorten(h.HolderID), Youngest: youngest}
}

func (s *Snapshot) waitRecord(g *waitGroup, breakable bool) Wait {
	return Wait{
		Item:         s.item(&g.LocalItem),
		Began:        g.Since.UnixMicro(),
		Reenters:     g.Reenters,
		Breakable:    breakable && len(g.fails) == g.count && g.Role == hold.Ordinary,
		Blocker:      Shorten(g.Blocker),
		BehindWriter: g.BehindWriter,
		Detached:     g.detached,
		IsEnsure:     g.Kind == KindEnsure,
	}
}

func sizeOf(p part) int { return len(p.value()) }

func (p *part) isEmpty() bool { return len(p.Waits)+len(p.Holds)+p.Omitted == 0 }

// value returns the part as it is stored, or "" if it is empty.
func (p *part) value() string {
	if p.isEmpty() {
		return ""
	}
	text, _ := json.Marshal(p) // it has only numbers and strings, so this can't fail
	return string(text)
}

// setKindOfEnsure gives the calls of Ensure their kind.
func (p *part) setKindOfEnsure() {
	for i := range p.Waits {
		if p.Waits[i].IsEnsure {
			p.Waits[i].Kind = KindEnsure
		}
	}
}

// merged returns the two parts of a report as one.
func merged(waits, holds part) (p part) {
	p.merge(waits)
	p.merge(holds)
	return p
}

// merge adds the other part of the same report.
func (p *part) merge(other part) {
	p.TakenAt = other.TakenAt
	p.Waits = append(p.Waits, other.Waits...)
	p.Holds = append(p.Holds, other.Holds...)
	p.Omitted += other.Omitted
}
