package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The total is printed on a terminal only, so that scripts can parse the table.
func TestLsShowsTheTotalOnATerminal(t *testing.T) {
	require.NoError(t, rdb(t).HSet(t.Context(), lockName(t)+":held", "c:1", 1).Err())
	require.NoError(t, rdb(t).Set(t.Context(), lockName(t)+":counter", 3, 0).Err())
	screen := newTerminal(t)
	code := Main([]string{"ls", lockName(t) + ":*"}, strings.NewReader(""), screen.side, io.Discard, []string{urlVariable + "=" + shared.URL()})
	require.Zero(t, code)
	require.NoError(t, screen.side.Close())
	screen.await("")
	require.True(t, strings.HasSuffix(screen.seen, "\n2 names, 1 held\r\n"), "%q", screen.seen)
}
