package main

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// isServed sends one request.
func isServed(t *testing.T, target load.Target, timeout time.Duration) (served bool) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	require.NoError(t, target(ctx, load.Request{Work: func(context.Context) error {
		served = true
		return nil
	}}))
	return served
}

func TestEverySubjectServesExceptInABlip(t *testing.T) {
	srv := redistest.Start(t)
	server := srv.Client(t)
	for _, e := range experiments {
		for _, s := range e.subjects {
			t.Run(e.Title+"/"+s.name, func(t *testing.T) {
				require.NoError(t, server.FlushAll(t.Context()).Err())
				target, client, err := s.open(srv.Addr())
				require.NoError(t, err)
				defer client.Close()
				require.True(t, isServed(t, target, time.Minute))
				if e.blip.length == 0 {
					return
				}
				start := time.Now()
				require.NoError(t, s.blip(t.Context(), server, func() {
					served := isServed(t, target, 50*time.Millisecond)
					require.False(t, served && time.Since(start) < blipLength, "served during the blip")
				}))
				redistest.Eventually(t, func() bool { return isServed(t, target, time.Second) }, "served after the blip")
			})
		}
	}
}

func TestBothTargetsKeepEachOthersSection(t *testing.T) {
	dir := t.TempDir()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return string(text)
	}
	writePeers := func(server string) {
		text, err := page{Contestants: contestants, Server: server}.markdown()
		require.NoError(t, err)
		require.NoError(t, writePage(dir, text, nil))
	}
	writePeers("first server")
	require.NoError(t, loadSection.write(dir, []byte("outdated figures\n"), nil))

	e, err := experimentCalled("Limiter, 2,000 per second")
	require.NoError(t, err)
	e.rates = []float64{200}
	require.NoError(t, compareUnderLoad(t.Context(), []experiment{e}, 100*time.Millisecond, dir))
	text := read(pageFile)
	require.Contains(t, text, "first server")
	require.NotContains(t, text, "outdated figures")
	require.Contains(t, text, "**Limiter, 2,000 per second")
	require.Contains(t, read("benchmarks-load.svg"), "redis_rate")

	writePeers("second server")
	require.Contains(t, read(pageFile), "second server")
	require.Equal(t, loadSection.pattern().FindString(text), loadSection.pattern().FindString(read(pageFile)))

	require.NoError(t, os.WriteFile(filepath.Join(dir, pageFile), []byte("another page"), 0o644))
	require.ErrorContains(t, loadSection.write(dir, nil, nil), "no markers")
}

func TestLoadSectionNamesTheLibraryAhead(t *testing.T) {
	curveOf := func(name string, served ...float64) curve {
		c := curve{Name: name}
		for i, s := range served {
			c.Results = append(c.Results, load.Result{Offered: 1000 * float64(i+1), Served: s})
		}
		return c
	}
	panels := []panel{
		{experiment{Title: "a < b", rivals: true}, []curve{
			curveOf("holdfast", 1000, 900, 100, 0, 0), curveOf("one", 950, 300, 10, 5, 0), curveOf("two", 1, 1, 250, 0, 0),
		}},
		{experiment{Title: "nothing served"}, []curve{curveOf("alone", 0)}},
		{experiment{Title: "easy"}, []curve{curveOf("alone", 1000, 2000)}},
	}
	text, err := loadPage{Panels: panels}.markdown()
	require.NoError(t, err)
	require.Contains(t, string(text), `| offered | 1,000 | 2,000 | 3,000 | 4,000 | 5,000 |
|---|--:|--:|--:|--:|--:|
| holdfast | 1,000 | 900 | 100 | 0 | 0 |
| one | 950 | 300 | 10 | 5 | 0 |
| two | 1 | 1 | 250 | 0 | 0 |
| ahead | none | holdfast: 3.0 times | two: 2.5 times | one | none |
`)
	require.Contains(t, string(text), "| alone | 0 |\n\n**easy:** all requests were served, up to 2,000 per second (alone).\n\n###")

	chart := loadChart(panels)
	require.NotContains(t, string(chart), "NaN")
	for d := xml.NewDecoder(bytes.NewReader(chart)); ; {
		_, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
	}
}
