// Package bench measures how the client's cost grows, and what a free lock costs; run it with `make bench`. It starts its
// own redis-server. A benchmark's comment states its target after "Bar:".
package bench

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

var server *redistest.Server

//go:noinline
func TestMain(m *testing.M) {
	flag.Parse()
	srv, stop, err := redistest.StartMain()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	server = srv
	code := m.Run()
	stop()
	os.Exit(code)
}

func newClient(b testing.TB, srv *redistest.Server, opts ...holdfast.Option) *holdfast.Client {
	b.Helper()
	c, err := holdfast.New(srv.Client(b), opts...)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	return c
}

func median[T cmp.Ordered](xs []T) T {
	s := slices.Clone(xs)
	slices.Sort(s)
	return s[len(s)/2]
}

func eventually(b testing.TB, what string, cond func() bool) {
	b.Helper()
	redistest.Eventually(b, cond, "%s", what)
}
