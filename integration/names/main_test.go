package main

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The tests are serial, because they measure the heap.

func TestNamesLeaveNothingBehind(t *testing.T) {
	redistest.Long(t)
	var out strings.Builder
	err := run(t.Context(), config{names: 3000, workloads: workloads, settle: time.Minute}, &out)
	t.Log(out.String())
	require.NoError(t, err)
	require.Contains(t, out.String(), "NAMES: PASS")
}

func TestLeaksAreReported(t *testing.T) {
	redistest.Long(t)
	var kept sync.Map
	leaky := workload{"leaky", func(ctx context.Context, c *holdfast.Client, name string, _ func(context.Context) error) error {
		kept.Store(name, make([]byte, 16<<10))
		_, err := c.Latch(name).TrySetCount(ctx, 1)
		return err
	}}
	err := run(t.Context(), config{names: 200, workloads: []workload{leaky}}, t.Output())
	runtime.KeepAlive(&kept)
	require.ErrorContains(t, err, "the heap has grown")
	require.ErrorContains(t, err, `700 keys have no expiry, such as "leaky:`)
}
