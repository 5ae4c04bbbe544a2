package main

import (
	"bufio"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestOnlyASlowWaitWithAnErrorIsPrinted(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	log := (&program{stderr: &stderr}).logger()
	log.Warn("holdfast: slow wait", "name", "a", "waited", "11s", "blocker", "other")
	require.Empty(t, stderr.String())
	log.Warn("holdfast: slow wait", "name", "a\x1b", "waited", "11s", "cause", errors.New("NOREPLICAS"))
	require.Equal(t, `holdfast: slow wait: still waiting for "a\x1b" after 11s: NOREPLICAS`+"\n", stderr.String())
}

func TestRunSaysThatRedisKeepsItWaiting(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	s := redistest.Start(t, "--min-replicas-to-write", "1")
	stderr, childsEnd, err := os.Pipe()
	require.NoError(t, err)
	defer stderr.Close()
	c := startProgramOn(t, childsEnd, []string{urlVariable + "=" + s.URL() + unhurried}, "run", "x", "--wait", "forever", "--", "true")
	require.NoError(t, childsEnd.Close())

	line, err := bufio.NewReader(stderr).ReadString('\n')
	require.NoError(t, err)
	require.Regexp(t, `slow wait.*"x".*NOREPLICAS`, line)
	require.NoError(t, s.Client(t).ConfigSet(t.Context(), "min-replicas-to-write", "0").Err())
	code, _, _ := c.wait()
	require.Zero(t, code)
}
