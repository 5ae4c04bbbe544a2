package rsemaphore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// A call for many permits uses several commands, none of which blocks Redis for long.
func TestManyPermitsInOneCall(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	const permits, limit = 10000, 2000
	rdb := redistest.For(t).Client(t)
	meter := scripttest.NewMeter(rdb)
	e := clienttest.New(t, rdb).ExpirableSemaphore(t.Name())
	set(t, e, permits)
	var ids []string
	require.Less(t, meter.MostWork(t, func() {
		for _, p := range take(t, e, permits) {
			ids = append(ids, p.ID())
		}
	}), limit)
	require.Less(t, meter.MostWork(t, func() { require.NoError(t, e.Release(t.Context(), ids...)) }), limit)
	require.EqualValues(t, permits, available(t, e))
}
