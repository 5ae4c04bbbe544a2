package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The total is printed on a terminal only, so that scripts can parse the table.
func TestLsShowsTheTotalOnATerminal(t *testing.T) {
	t.Parallel()
	require.NoError(t, rdb(t).HSet(t.Context(), lockName(t)+":held", "c:1", 1).Err())
	require.NoError(t, rdb(t).Set(t.Context(), lockName(t)+":counter", 3, 0).Err())
	screen := newTerminal(t)
	code := Main([]string{"ls", lockName(t) + ":*"}, strings.NewReader(""), screen.side, io.Discard, []string{urlVariable + "=" + redistest.For(t).URL() + unhurried})
	require.Zero(t, code)
	require.NoError(t, screen.side.Close())
	screen.await("")
	require.True(t, strings.HasSuffix(screen.seen, "\n2 names, 1 held\r\n"), "%q", screen.seen)
}

func TestLsShowsProgressOnlyOnATerminal(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	srv := redistest.Start(t)
	pipe := srv.Client(t).Pipeline()
	for i := range 3500 {
		pipe.Set(t.Context(), fmt.Sprint("cache:", i), "hello", 0)
	}
	pipe.HSet(t.Context(), "held", "c:1", 1)
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	ls := func(stdout, stderr io.Writer, term string, args ...string) {
		env := []string{urlVariable + "=" + srv.URL() + unhurried, "TERM=" + term}
		require.Zero(t, Main(append([]string{"ls"}, args...), strings.NewReader(""), stdout, stderr, env))
	}
	shown := func(run func(terminal io.Writer)) string {
		screen := newTerminal(t)
		run(screen.side)
		require.NoError(t, screen.side.Close())
		screen.await("")
		return screen.seen
	}

	var table, piped, stderr strings.Builder
	seen := shown(func(terminal io.Writer) { ls(&table, terminal, "xterm") })
	require.Regexp(t, `holdfast: scanning, 25% done, (0 names|1 name) found`, seen)
	require.True(t, strings.HasSuffix(seen, eraseLine), "%q", seen)

	ls(&piped, &stderr, "xterm")
	require.Empty(t, stderr.String())
	require.Equal(t, piped.String(), table.String())
	require.Empty(t, shown(func(terminal io.Writer) { ls(io.Discard, terminal, "dumb") }))

	for _, args := range [][]string{nil, {"--json"}} {
		seen = shown(func(terminal io.Writer) { ls(terminal, terminal, "xterm", args...) })
		require.Contains(t, seen, "held")
		require.Equal(t, strings.Count(seen, wrap), strings.Count(seen, wrap+eraseLine), "output follows a status line: %q", seen)
	}
}
