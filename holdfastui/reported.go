package holdfastui

import (
	"cmp"
	"slices"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// reportedRows returns a row for each name in the reports, by abbreviated key. Such a row stands in until its key is read.
func reportedRows(all holdfast.Waits) map[string]row {
	rows := make(map[string]row)
	infoOf := func(c inspect.Call) *holdfast.Info {
		if rows[c.Key].Info == nil {
			rows[c.Key] = row{Info: &holdfast.Info{Name: c.Name, Key: c.Key, Kind: holdfast.KindUnknown}, reportedKind: c.Kind}
		}
		return rows[c.Key].Info
	}
	for _, h := range all.Holds {
		i := infoOf(h.Call)
		i.LongHolds = append(i.LongHolds, h)
		i.Holders = append(i.Holders, inspect.Holder{Owner: h.Owner})
		i.HolderCount++
	}
	for _, w := range all.Waits {
		i := infoOf(w.Call)
		i.SlowWaits = append(i.SlowWaits, w)
	}
	for _, d := range all.Deadlocks {
		for _, w := range d.Steps {
			i := infoOf(w.Call)
			i.Deadlocks = append(i.Deadlocks, d)
		}
	}
	for key, r := range rows {
		if r.status = newRow(r.Info).status; r.status == statusStuck { // only the key can show that no hold has ended
			r.status = statusMayBeStuck
		}
		rows[key] = r
	}
	return rows
}

// addReported adds the reported names that the scan lacks, because it has stopped early or is older than they are. There can be
// thousands, so they are read only as the scanned names are.
func (t *table) addReported(readings []reading) {
	for key, r := range t.reported {
		_, isScanned := t.byKey[t.fullKey(key)]
		isSinceScan := slices.ContainsFunc(r.LongHolds, func(h holdfast.LongHold) bool { return h.Age < t.Age() })
		mayBeInUse := t.Incomplete || isSinceScan || len(r.SlowWaits) > 0 // otherwise the scan has shown that its holds have ended
		if !isScanned && mayBeInUse {
			t.byKey[key] = entry{row: r, isListed: matchesReported(readings, r.Name)}
		}
	}
}

// matchesReported is matchesAny for a name that a report may have abbreviated. The ellipsis and the hash are no part of that name.
func matchesReported(readings []reading, name string) bool {
	short := abbreviation.FindStringSubmatch(name)
	return slices.ContainsFunc(readings, func(r reading) bool {
		if short == nil || r.hash != "" {
			return r.matches(name)
		}
		isOpenEnded := r.parts[len(r.parts)-1] == ""
		return isOpenEnded && r.matches(short[1])
	})
}

// fullKey returns the scanned key that a report has abbreviated, or else key.
func (t *table) fullKey(key string) string {
	return cmp.Or(t.longKeys[key], key)
}

// isUnresolved reports whether key is abbreviated, and no scan has its full form. A search for each such key would delay the page
// without a bound.
func (t *table) isUnresolved(key string) bool {
	_, isScanned := t.longKeys[key]
	return !isScanned && abbreviation.MatchString(key) && t.reported[key].Info != nil
}

// waitedFor returns the keys whose holders the table of waits and the chains name, up to pageSize.
func waitedFor(all holdfast.Waits) (keys []string) {
	add := func(key string) {
		if len(keys) < pageSize && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	s := newSummary(all)
	for _, q := range s.Queues {
		add(q.Key)
	}
	for _, b := range s.Bottlenecks[:min(len(s.Bottlenecks), maxChains)] {
		add(b.Key)
		for len(b.Behind) > 0 {
			b = b.Behind[0]
			add(b.Key)
		}
	}
	return keys
}
