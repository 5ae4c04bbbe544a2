package task

import (
	"io"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGoexitDoesNotEndTheCallerOfIsolate(t *testing.T) {
	t.Parallel()
	require.ErrorIs(t, Isolate(func() error { return io.EOF }), io.EOF)
	err := Isolate(func() error { runtime.Goexit(); return nil })
	require.ErrorIs(t, err, ErrGoexit)
	require.ErrorContains(t, err, "isolate_test.go")
}
