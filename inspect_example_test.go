package holdfast_test

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/rquota"
)

func ExampleQuotaUsage() {
	client := exampleClient()
	defer client.Close()
	ctx, name := context.Background(), "example:llm:"+client.ID()
	api := client.Quota(name, rquota.Rate("requests", 60, 24*time.Hour), rquota.Rate("tokens", 40_000, 24*time.Hour))
	_, _ = api.Acquire(ctx, rquota.Cost("tokens", 1200))

	info, _ := client.Inspect(ctx, name)
	for _, u := range info.Usage {
		fmt.Println(u.Limit, u.Used, u.Resets.Sub(u.At))
	}
	// Output:
	// requests 1 24m0s
	// tokens 1200 43m12s
}
