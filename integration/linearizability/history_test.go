package linearizability

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/internal/history"
)

// record is the history of one test. It is safe for concurrent use.
type record struct {
	kind           history.Kind
	path           string
	writer         *history.Writer
	answered, open atomic.Int64 // calls so far
}

func newRecord(t *testing.T, kind history.Kind) *record {
	t.Helper()
	h := &record{kind: kind, path: filepath.Join(t.TempDir(), "history")}
	var err error
	h.writer, err = history.Create(h.path, 1)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, h.writer.Close()) })
	return h
}

// add records a completed call.
func (h *record) add(op history.Op, o history.Outcome) {
	op.End, op.Outcome, op.Kind = history.Now(), o, h.kind
	h.writer.End(h.writer.Begin(op), op.Result)
	if o == history.Unknown {
		h.open.Add(1)
	} else {
		h.answered.Add(1)
	}
}

// ops returns the calls so far.
func (h *record) ops(t *testing.T) []history.Op {
	t.Helper()
	loaded, err := history.Load(h.path)
	require.NoError(t, err)
	return loaded.Ops
}

// count is the number of calls that had an outcome.
func count(ops []history.Op, c history.Call, o history.Outcome) (n int) {
	for _, op := range ops {
		if op.Call == c && op.Outcome == o {
			n++
		}
	}
	return n
}

// searchLimit bounds the search for an order. A search that times out fails the test.
const searchLimit = 2 * time.Minute

func (h *record) model(t *testing.T) porcupine.Model {
	t.Helper()
	m, ok := history.Model(h.kind)
	require.True(t, ok, h.kind)
	return m
}

// check searches for an order that explains the history.
func (h *record) check(t *testing.T) {
	t.Helper()
	m, ops := h.model(t), h.ops(t)
	result, info := porcupine.CheckOperationsVerbose(m, history.Exact(ops), searchLimit)
	t.Logf("%d calls: %s", len(ops), result)
	if result == porcupine.Ok {
		return
	}
	picture := filepath.Join(t.ArtifactDir(), "history.html")
	require.NoError(t, porcupine.VisualizePath(m, info, picture))
	require.Equal(t, porcupine.Ok, result, "no order explains the results, or none was found in time; go test -artifacts keeps %s", picture)
}

// names returns the names that were used.
func (h *record) names(t *testing.T) []string { return slices.Sorted(maps.Keys(h.byName(t))) }

// byName partitions a history by name. Names are independent.
func (h *record) byName(t *testing.T) map[string][]history.Op {
	parts := make(map[string][]history.Op)
	for _, op := range h.ops(t) {
		parts[op.Name] = append(parts[op.Name], op)
	}
	return parts
}

// rejectWithout verifies that the check can fail: removing some call must make the history invalid. It starts with the
// names that have the fewest open calls, because a rejection requires trying every order.
func (h *record) rejectWithout(t *testing.T, c history.Call) {
	t.Helper()
	open := func(ops []history.Op) (n int) {
		for _, op := range ops {
			if op.Outcome == history.Unknown {
				n++
			}
		}
		return n
	}
	parts := slices.SortedFunc(maps.Values(h.byName(t)), func(a, b []history.Op) int { return cmp.Compare(open(a), open(b)) })
	for _, part := range parts {
		for i, op := range part {
			if op.Call != c || op.Outcome != history.Done {
				continue
			}
			without := slices.Delete(slices.Clone(part), i, i+1)
			if porcupine.CheckOperationsTimeout(h.model(t), history.Exact(without), searchLimit) == porcupine.Illegal {
				return
			}
		}
	}
	require.Fail(t, "without any one call the history makes as much sense", c)
}
