package holdfasthttp_test

import (
	"cmp"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// server is for the examples.
var server *redistest.Server

//go:noinline
func TestMain(m *testing.M) {
	if url := os.Getenv(crashingServer); url != "" {
		serveUntilKilled(url)
		return
	}
	redistest.Main(m, func(s *redistest.Server) { server = s })
}

// open returns a client with a new prefix.
func open(url string) *holdfast.Client {
	c, err := holdfast.Open(url, clienttest.Options(holdfast.WithPrefix(rand.Text()+":"))...)
	if err != nil {
		panic(err)
	}
	return c
}

func connect(t *testing.T, url string) *holdfast.Client {
	c := open(url)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func user(r *http.Request) string { return cmp.Or(r.Header.Get("User"), "ann") }

// reply is a response with its body.
type reply struct {
	status int
	header http.Header
	body   string
}

// serve starts a server, and returns a function that sends a request to it. Its arguments are "METHOD /path", the body,
// and fields of the form "Name: value".
func serve(t *testing.T, h http.Handler) func(line, body string, fields ...string) reply {
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return func(line, body string, fields ...string) reply {
		t.Helper()
		method, path, _ := strings.Cut(line, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, srv.URL+path, strings.NewReader(body))
		require.NoError(t, err)
		for _, field := range fields {
			name, value, _ := strings.Cut(field, ": ")
			r.Header.Add(name, value)
		}
		resp, err := srv.Client().Do(r)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return reply{resp.StatusCode, resp.Header, string(text)}
	}
}
