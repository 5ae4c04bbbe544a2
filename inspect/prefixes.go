package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/script"
)

// ReportedPrefixes returns the prefixes under which clients have stored reports.
//
// Deprecated: For this module only. Use holdfast.Client.ReportedPrefixes.
func ReportedPrefixes(ctx context.Context, s *core.Services) ([]string, error) {
	if ctx == nil {
		return nil, core.ErrNilContext("read", ReportsName)
	}
	var prefixes []string
	nodes, err := core.Query(ctx, s, (&walk{svc: s}).nodes)
	for i := 0; err == nil && i < len(nodes); i++ {
		prefixes, err = appendPrefixes(ctx, s, nodes[i], prefixes)
	}
	if err != nil {
		err = fmt.Errorf("holdfast: search for prefixes: %w", err)
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes), err
}

// appendPrefixes appends the prefixes of the reports on one server.
func appendPrefixes(ctx context.Context, s *core.Services, node redis.Cmdable, prefixes []string) ([]string, error) {
	var cursor uint64
	for {
		reply, err := core.Query(ctx, s, func(ctx context.Context) (*redis.ScanCmd, error) {
			cmd := script.Send(ctx, node, func(to redis.Cmdable) *redis.ScanCmd { return to.Scan(ctx, cursor, "*"+ReportsName, scanCount) })
			return cmd, script.Named("scan", cmd.Err())
		})
		if err != nil {
			return prefixes, err
		}
		found, next := reply.Val()
		for _, key := range found {
			prefixes = append(prefixes, strings.TrimSuffix(key, ReportsName))
		}
		if cursor = next; cursor == 0 {
			return prefixes, nil
		}
	}
}
