package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// llms.txt matches the current code.
func TestIsNew(t *testing.T) {
	want, err := write("../..")
	require.NoError(t, err)
	got, err := os.ReadFile("../../llms.txt")
	require.NoError(t, err)
	require.True(t, want == string(got), "run make llms, and commit llms.txt")
}
