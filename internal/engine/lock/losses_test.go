package lock

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

func TestLossesThatAreNeverUnlockedAreBounded(t *testing.T) {
	var table losses
	e, kind := &entry{}, &Kind{Mode: Write}
	scopeOf := func(i int) owner.Scope { return owner.Scope{Owner: owner.Named(strconv.Itoa(i))} }
	const total = 2*lossGenerationSize + 1
	oldest := table.add(&grant{entry: e, kind: kind, scope: scopeOf(0)})
	for i := 1; i < total; i++ {
		table.add(&grant{entry: e, kind: kind, scope: scopeOf(i)})
	}
	table.remove(oldest)
	for i := range total {
		require.Equal(t, i >= lossGenerationSize, table.take(e.id, Write, new(scopeOf(i))) != nil, i)
	}
	require.Empty(t, table.older.byKey)
	require.Empty(t, table.newer.byKey)
}
