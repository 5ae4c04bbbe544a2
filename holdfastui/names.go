package holdfastui

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/holdfast-go/holdfast"
)

// shortName returns a name as the page shows it. A long name keeps its beginning and its end, which the filter finds. A hash
// stands for the middle, so that different names look different.
func shortName(name string) string {
	const head, tail = 60, 40 // bytes
	const digits = 6
	if abbreviate(name) == name {
		return name
	}
	hash := hashOf(name)
	middle := "…" + hash[len(hash)-digits:] + "…"
	return name[:runeStart(name, head)] + middle + name[runeStart(name, len(name)-tail):]
}

// hashOf returns the hash with which a report abbreviates a long name. The name may be abbreviated already.
func hashOf(name string) string {
	const size = 8 // bytes
	if short := abbreviate(name); abbreviation.MatchString(short) {
		return short[len(short)-2*size:]
	}
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:size])
}

// runeStart returns where the character at index i begins.
func runeStart(s string, i int) int {
	for back := range utf8.UTFMax {
		if utf8.RuneStart(s[i-back]) {
			return i - back
		}
	}
	return i
}

// cycleKey identifies a deadlock across updates, whichever step comes first.
func cycleKey(d holdfast.Deadlock) string {
	var names []string
	for _, w := range d.Steps {
		names = append(names, rowKey(w.Name))
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// rowKey identifies the element of a name across updates; see page.js.
func rowKey(name string) string { return text(shortName(name)) }

// deadlockLines is Deadlock.Lines with the names as the page shows them.
func deadlockLines(d holdfast.Deadlock) []string {
	d.Steps = slices.Clone(d.Steps)
	for i := range d.Steps {
		d.Steps[i].Name = shortName(d.Steps[i].Name)
	}
	lines := d.Lines()
	for i, line := range lines {
		lines[i] = escapeHidden(line)
	}
	return lines
}

// withFullNames returns a copy of all in which the waits have their full names. Reports abbreviate a long name, and omit its end.
// It leaves the names that the scan of all names doesn't have.
func (h *handler) withFullNames(ctx context.Context, all holdfast.Waits) holdfast.Waits {
	fullNames := sync.OnceValue(func() map[string]string {
		full := make(map[string]string)
		for _, info := range h.scan(ctx, "*").Locks {
			full[abbreviate(info.Name)] = info.Name
		}
		return full
	})
	restore := func(waits []holdfast.SlowWait) []holdfast.SlowWait {
		waits = slices.Clone(waits)
		for i, w := range waits {
			if abbreviation.MatchString(w.Name) {
				waits[i].Name = cmp.Or(fullNames()[w.Name], w.Name)
			}
		}
		return waits
	}
	all.Deadlocks = slices.Clone(all.Deadlocks)
	for i, d := range all.Deadlocks {
		all.Deadlocks[i].Steps = restore(d.Steps)
	}
	all.Waits = restore(all.Waits)
	return all
}
