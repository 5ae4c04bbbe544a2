package holdfasthttp_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
)

// Session middleware keeps the outer writer, and sets its cookie there when the handler saves the session.
func TestFirstResponseKeepsWhatWasSetOnTheOuterWriterMeanwhile(t *testing.T) {
	t.Parallel()
	const name = "Set-Cookie"
	for title, c := range map[string]struct {
		before        []string
		handle        func(outer, own http.Header)
		first, replay []string
	}{
		"a new field": {
			handle: func(outer, _ http.Header) { outer.Add(name, "session") },
			first:  []string{"session"},
		},
		"another value": {
			before: []string{"csrf"},
			handle: func(outer, _ http.Header) { outer.Add(name, "session") },
			first:  []string{"csrf", "session"}, replay: []string{"csrf"},
		},
		"a replaced value": {
			before: []string{"old"},
			handle: func(outer, _ http.Header) { outer.Set(name, "session") },
			first:  []string{"session"}, replay: []string{"old"},
		},
		"a field without values": {
			before: []string{},
			handle: func(outer, _ http.Header) { outer.Add(name, "session") },
			first:  []string{"session"},
		},
		"a deleted field": {
			before: []string{"old"},
			handle: func(outer, _ http.Header) { outer.Del(name) },
			replay: []string{"old"},
		},
		"beside a value of the handler": {
			before: []string{"csrf"},
			handle: func(outer, own http.Header) {
				outer.Add(name, "session")
				own.Add(name, "cart")
			},
			first: []string{"csrf", "session", "cart"}, replay: []string{"csrf"},
		},
		"copied to the handler's writer": {
			handle: func(outer, own http.Header) {
				outer.Add(name, "session")
				own[name] = outer[name]
			},
			first: []string{"session"},
		},
		"copied and extended": {
			handle: func(outer, own http.Header) {
				outer.Add(name, "session")
				own[name] = []string{"session", "cart"}
			},
			first: []string{"session", "cart"},
		},
	} {
		for _, maxBytes := range []int64{0, 1} { // with 1, the response is sent while the handler runs, and isn't stored
			t.Run(fmt.Sprint(title, "/", maxBytes), func(t *testing.T) {
				t.Parallel()
				outers := make(chan http.Header, 2)
				inner := idempotent(t, holdfasthttp.IdempotencyConfig{MaxResponseBytes: maxBytes}, func(w http.ResponseWriter, _ *http.Request) {
					c.handle(<-outers, w.Header())
					fmt.Fprint(w, "saved")
				})
				send := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if c.before != nil {
						w.Header()[name] = append([]string{}, c.before...)
					}
					outers <- w.Header()
					inner.ServeHTTP(w, r)
				}))
				require.Equal(t, c.first, send("POST /", "", key).header[name])
				if maxBytes == 0 {
					replay := send("POST /", "", key)
					require.Equal(t, "saved", replay.body)
					require.Equal(t, c.replay, replay.header[name])
				}
			})
		}
	}
}

func TestFieldThatBothWritersSetHasTheHandlersValue(t *testing.T) {
	t.Parallel()
	outers := make(chan http.Header, 2)
	inner := idempotent(t, holdfasthttp.IdempotencyConfig{}, func(w http.ResponseWriter, _ *http.Request) {
		outer := <-outers
		outer.Set("Location", "/login")
		outer.Set("Vary", "Cookie")
		w.Header().Set("Location", "/receipt")
		w.Header()["Date"] = nil // suppresses the server's field
		w.WriteHeader(http.StatusCreated)
	})
	send := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		outers <- w.Header()
		inner.ServeHTTP(w, r)
	}))
	require.Equal(t, http.Header{"Location": {"/receipt"}, "Vary": {"Cookie"}, "Content-Length": {"0"}}, send("POST /", "", key).header)
	require.Equal(t, http.Header{"Location": {"/receipt"}, "Idempotent-Replayed": {"true"}, "Content-Length": {"0"}}, send("POST /", "", key).header)
}
