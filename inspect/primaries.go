package inspect

import (
	"cmp"
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

// maxUnavailable is after how many unavailable primaries a scan gives up. Each can take the command timeout.
const maxUnavailable = 3

// eachPrimary calls scan for each node. A node that is unavailable doesn't keep the others from being scanned: its error is
// returned last, unless the other nodes serve all slots.
func eachPrimary(ctx context.Context, s *core.Services, nodes []script.Node, scan func(script.Node) error) error {
	var scanned []script.Node
	var unavailable error
	for i, node := range nodes {
		switch err := scan(node); {
		case err == nil:
			scanned = append(scanned, node)
		case !errors.Is(err, errs.ErrUnavailable) || ctx.Err() != nil || i+1-len(scanned) == maxUnavailable:
			return err
		default:
			unavailable = cmp.Or(unavailable, err)
		}
	}
	if unavailable == nil || len(scanned) == 0 {
		return unavailable
	}
	suffice, err := core.Query(ctx, s, func(ctx context.Context) (bool, error) { return scanned[0].ServeAllSlots(ctx, scanned) })
	if err == nil && suffice {
		return nil
	}
	return unavailable
}
