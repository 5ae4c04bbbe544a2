package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// ReportedPrefixes returns the prefixes under which clients have stored reports.
func (r Reader) ReportedPrefixes(ctx context.Context) ([]string, error) {
	if ctx == nil {
		return nil, core.ErrNilContext("read", ReportsName)
	}
	var prefixes []string
	nodes, err := core.Query(ctx, r.Services, r.Services.Runner.Primaries)
	if err == nil {
		err = eachPrimary(ctx, r.Services, nodes, func(node script.Node) (err error) {
			prefixes, err = appendPrefixes(ctx, r.Services, node, prefixes)
			return err
		})
	}
	if err != nil {
		err = fmt.Errorf("holdfast: search for prefixes: %w", err)
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes), err
}

// appendPrefixes appends the prefixes of the reports on one server.
func appendPrefixes(ctx context.Context, s *core.Services, node script.Node, prefixes []string) ([]string, error) {
	var cursor uint64
	for {
		page, err := core.Query(ctx, s, func(ctx context.Context) (script.Page, error) {
			return node.Scan(ctx, cursor, "*"+ReportsName, scanCount)
		})
		if err != nil {
			return prefixes, err
		}
		for _, key := range page.Keys {
			prefixes = append(prefixes, strings.TrimSuffix(key, ReportsName))
		}
		if cursor = page.Next; cursor == 0 {
			return prefixes, nil
		}
	}
}
