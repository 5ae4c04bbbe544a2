package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// copyOfPage returns a folder with a copy of the published page, and a function that reads the copy.
func copyOfPage(t *testing.T) (dir string, read func() string) {
	dir = t.TempDir()
	text, err := os.ReadFile(filepath.Join("../../../docs", pageFile))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, pageFile), text, 0o644))
	return dir, func() string {
		text, err := os.ReadFile(filepath.Join(dir, pageFile))
		require.NoError(t, err)
		return string(text)
	}
}

func TestSectionKeepsTheRestOfThePage(t *testing.T) {
	for _, s := range []section{peersSection, namesSection, loadSection, replaySection, fleetSection, costSection} {
		dir, read := copyOfPage(t)
		before := read()
		require.NoError(t, s.publish(dir, "{{.}} figures\n", "new"))
		head, tail, found := strings.Cut(read(), "new figures\n")
		require.True(t, found, s)
		require.True(t, strings.HasPrefix(before, head) && strings.HasSuffix(before, tail), s)
		require.Regexp(t, "<!-- BEGIN "+string(s)+".*\n$", head)
		require.Regexp(t, "^<!-- END "+string(s), tail)
	}
	dir, _ := copyOfPage(t)
	require.ErrorContains(t, section("other").publish(dir, "", nil), "no markers")
}

func TestOnlyTablesAndResultsArePrinted(t *testing.T) {
	var out strings.Builder
	require.NoError(t, printTables(&out, []byte("prose\n\n**title**\n\n| a |\n| b |\n\n**easy:** all\n\nmore prose\n")))
	require.Equal(t, "**title**\n\n| a |\n| b |\n\n**easy:** all\n\n", out.String())
}
