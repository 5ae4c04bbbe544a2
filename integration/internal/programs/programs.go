// Package programs finds what scripts/programs.sh has installed.
package programs

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Find returns the path of a program for a test in a folder of module integration. It fails the test if the program is missing.
func Find(t *testing.T, group, dir, name string) string {
	t.Helper()
	home, err := filepath.Abs(filepath.Join("../../.cache", group, dir))
	require.NoError(t, err)
	require.FileExists(t, filepath.Join(home, "whole"), "%s is missing: run scripts/programs.sh %s", name, group)
	return filepath.Join(home, "bin", name)
}
