package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// llms.txt matches the current code.
func TestLLMsTextIsCurrent(t *testing.T) {
	want, err := llmsText(root)
	require.NoError(t, err)
	got, err := os.ReadFile(root + "/llms.txt")
	require.NoError(t, err)
	require.True(t, want == string(got), "run make generate PART=llms, and commit llms.txt")
}
