package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/rgroup"
)

// Format 3 adds groups, idempotent results and responses, and tokens from the clock.
func init() {
	states["group"] = state{writeGroup, readGroup}
	states["result"] = state{writeResult, readResult}
	states["response"] = state{writeResponse, readResponse}
	states["mounted-response"] = state{writeMountedResponse, readMountedResponse}
	// This token is ahead of the clock, so the next one is larger only if the reader has used the stored token.
	states["clock-token"] = state{func(n string) { writeTokenAbove(n, time.Now().Add(time.Hour).UnixMicro()) }, readToken}
}

var shards = []string{"a", "b", "c", "d"}

func writeGroup(n string) {
	started := make(chan error, len(shards)+1)
	go func() {
		started <- client.Group(n).Run(ctx, shards, func(context.Context, rgroup.Shard) error {
			started <- nil
			select {} // runs until the process dies
		})
	}()
	for range shards {
		ok(<-started)
	}
	for _, shard := range shards {
		noteToken(n+shard, must(client.FencedLock(n+":shard:"+shard).CurrentToken(ctx)))
	}
	note(n, client.ID())
}

func readGroup(n string) {
	g := client.Group(n)
	members := must(g.Members(ctx))
	equal("members", len(members), 1)
	equal("member", members[0].Client, noted(n))
	equal("shards", slices.Equal(members[0].Shards, shards), true)
	for _, shard := range shards {
		equal("shard was held", must(client.FencedLock(n+":shard:"+shard).ForceUnlock(ctx)), true)
	}
	is(g.Run(ctx, shards, func(ctx context.Context, s rgroup.Shard) error {
		if last := notedToken(n + s.Name); s.Token() <= last {
			return fmt.Errorf("the token of shard %s is %d, want more than %d", s.Name, s.Token(), last)
		}
		return os.ErrExist // any error ends the membership
	}), os.ErrExist)
}

func returning(value string) func(context.Context) ([]byte, error) {
	return func(context.Context) ([]byte, error) { return []byte(value), nil }
}

func writeResult(n string) { must(client.Idempotent(ctx, n, time.Hour, returning("first\x00\xff"))) }

func readResult(n string) {
	r := must(client.Idempotent(ctx, n, time.Hour, returning("second")))
	equal("replayed", r.Replayed, true)
	equal("value", string(r.Value), "first\x00\xff")
}

// post sends a request with an idempotency key through the middleware.
func post(key, body string, handler http.HandlerFunc) *httptest.ResponseRecorder {
	return postUnder("", key, body, handler)
}

// postUnder is like post, with a prefix that is stripped before the middleware sees the path.
func postUnder(prefix, key, body string, handler http.HandlerFunc) *httptest.ResponseRecorder {
	once := must(holdfasthttp.Idempotency(client, holdfasthttp.IdempotencyConfig{Caller: func(*http.Request) string { return "ann" }}))
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, prefix+"/orders?rush=1", strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", key)
	http.StripPrefix(prefix, once(handler)).ServeHTTP(w, r)
	return w
}

func writeResponse(n string) {
	equal("status", post(n, "amount=5", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/orders/1")
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, "created")
	}).Code, http.StatusCreated)
}

func readResponse(n string) {
	w := post(n, "amount=5", http.NotFound)
	equal("status", w.Code, http.StatusCreated)
	equal("header", w.Header().Get("Location"), "/orders/1")
	equal("body", w.Body.String(), "created")
	equal("status for another body", post(n, "amount=900", http.NotFound).Code, http.StatusUnprocessableEntity)
}

func writeMountedResponse(n string) {
	postUnder("/shop", n, "amount=5", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", "Checksum")
		fmt.Fprint(w, "created")
		w.Header().Set("Checksum", "1")
	})
}

func readMountedResponse(n string) {
	equal("body", postUnder("/shop", n, "amount=5", http.NotFound).Body.String(), "created")
}
