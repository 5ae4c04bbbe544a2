package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/holdfast-go/holdfast"
)

// A readiness probe fails only if locks won't work.
func ExampleClient_Ping() {
	client := exampleClient()
	defer client.Shutdown(context.Background())

	ready := func(w http.ResponseWriter, r *http.Request) {
		err := client.Ping(r.Context())
		if err != nil && !errors.Is(err, holdfast.ErrEvicts) && !errors.Is(err, holdfast.ErrNoPubSub) {
			http.Error(w, "locks are unavailable", http.StatusServiceUnavailable)
		}
	}

	response := httptest.NewRecorder()
	ready(response, httptest.NewRequest(http.MethodGet, "/ready", nil))
	fmt.Println(response.Code)
	// Output: 200
}

func ExampleCheck() {
	client := exampleClient()
	defer client.Close()

	checks, err := client.Diagnose(context.Background())
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, check := range checks {
		if check.Name == "eviction" || check.Status == holdfast.CheckFailed {
			fmt.Printf("%s: %s (%s)\n", check.Name, check.Status, check.Detail)
		}
	}
	// Output: eviction: ok (maxmemory-policy is noeviction)
}
