// Package keys checks the table in docs/keys.md against the keys that every primitive and pattern writes.
package keys

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) { redistest.Main(m, nil) }

// With -v it prints the largest size and TTL of each key.
func TestTableListsExactlyTheKeysThatAreWritten(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	rows := readTable(t)
	var (
		mu       sync.Mutex
		produced []row
		finished int
	)
	t.Cleanup(func() {
		if finished < len(scenarios) { // one has failed, or -run has selected some
			return
		}
		for _, r := range rows {
			isProduced := slices.ContainsFunc(produced, func(p row) bool { return p.line == r.line && p.key == r.key })
			assert.True(t, isProduced, "no scenario has produced %s as this line describes it: %s", r.key, r.line)
			hasScenario := slices.ContainsFunc(scenarios, func(s scenario) bool { return strings.HasPrefix(s.writer+" with ", r.writer+" with ") })
			assert.True(t, hasScenario, "%s has no scenario", r.writer)
		}
	})
	for _, s := range scenarios {
		t.Run(s.writer, func(t *testing.T) {
			t.Parallel()
			seen := record(t, s)
			for _, key := range slices.Sorted(maps.Keys(seen)) {
				t.Logf("%s: %d bytes, TTL %v", key, seen[key].maxBytes, seen[key].maxTTL)
			}
			own, problems := compare(rows, s, seen)
			assert.Empty(t, problems)
			mu.Lock()
			defer mu.Unlock()
			produced = append(produced, own...)
			finished++
		})
	}
}
