package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
)

// tour plays some customers, and checks what they get.
func tour(ctx context.Context, url string, client *holdfast.Client) error {
	var visitors errgroup.Group
	for i := range 4 {
		visitors.Go(func() error { return visit(ctx, fmt.Sprint("guest-", i), "GET", url+"/catalog", "catalog 1") })
	}
	if err := visitors.Wait(); err != nil {
		return err
	}
	for _, want := range []string{"order 1", "order 1", "order 1", "order 1", "order 1", "Too Many Requests"} {
		if err := visit(ctx, "buyer", "POST", url+"/orders/book", want); err != nil {
			return err
		}
	}
	for i := range 6 { // more than the free plan allows
		visitors.Go(func() error { return visit(ctx, "pro-1", "POST", fmt.Sprint(url, "/notes/", i), "Happy birthday") })
	}
	if err := visitors.Wait(); err != nil {
		return err
	}
	for path, want := range map[string]string{"/metrics": "holdfast_hold_duration", "/locks/": "holdfast"} {
		if err := visit(ctx, "on call", "GET", url+path, want); err != nil {
			return err
		}
	}
	for members, err := range client.Group("warehouses").Watch(ctx) {
		if err != nil || len(members) == 2 && len(members[0].Shards) == 2 && len(members[1].Shards) == 2 {
			return err
		}
	}
	return nil
}

// visit sends a request, and returns an error unless the response contains want.
func visit(ctx context.Context, who, method, url, want string) error {
	r, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return err
	}
	r.Header.Set("Customer", who)
	r.Header.Set("Idempotency-Key", `"the same for each attempt"`)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if !strings.Contains(string(body), want) {
		return fmt.Errorf("%s %s: got %q instead of %q", method, url, body, want)
	}
	if resp.Header.Get("Idempotent-Replayed") != "" {
		want += ", replayed"
	}
	stage.Say(who, "%-4s %-12s %d  %-22s %s", method, r.URL.Path, resp.StatusCode, want, resp.Header.Get("RateLimit"))
	return nil
}
