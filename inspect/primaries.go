package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// maxUnavailable is after how many unavailable primaries a scan gives up. Each can take the command timeout.
const maxUnavailable = 3

// eachPrimary calls scan for each node, until those that it has scanned own all slots. A node that is unavailable doesn't keep
// the others from being scanned: its error is returned last.
func eachPrimary(ctx context.Context, s *core.Services, nodes []script.Node, scan func(script.Node) error) error {
	var scanned []script.Node
	coverage := func() script.Coverage {
		if len(scanned) == 0 {
			return script.SomeSlots
		}
		// Without an answer, the remaining nodes or their errors decide.
		found, _ := core.Query(ctx, s, func(ctx context.Context) (script.Coverage, error) { return scanned[0].Covers(ctx, scanned) })
		return found
	}
	var unavailable error
	var down []string
	for i, node := range nodes {
		if !node.MayOwnSlots() && coverage() == script.AllSlots {
			return nil
		}
		switch err := scan(node); {
		case err == nil:
			scanned = append(scanned, node)
		case !mayBeOneNode(err) || ctx.Err() != nil || i+1-len(scanned) == maxUnavailable:
			return err
		default:
			unavailable, down = cmp.Or(unavailable, err), append(down, node.Addr())
		}
	}
	if !s.Runner.IsCluster {
		return unavailable
	}
	if unavailable != nil {
		unavailable = &errs.NodeError{Addrs: down, Err: unavailable}
	}
	switch coverage() {
	case script.AllSlots:
		return nil
	case script.OwnerIsLost:
		return cmp.Or(unavailable, errOwnerIsLost)
	default:
		return unavailable
	}
}

// mayBeOneNode reports whether the other nodes of a cluster may work despite err.
func mayBeOneNode(err error) bool {
	return errors.Is(err, errs.ErrUnavailable) && !strings.Contains(err.Error(), "CLUSTERDOWN")
}

// atNodeOf returns err as an *errs.NodeError if it may concern only the cluster node of key.
func atNodeOf(s *core.Services, key string, err error) error {
	if addr := s.Runner.Server(key).NodeAddr(); addr != "" && mayBeOneNode(err) {
		return &errs.NodeError{Addrs: []string{addr}, Err: err}
	}
	return err
}

var errOwnerIsLost = fmt.Errorf("%w: some slots belong to a failed primary that has no address; see CLUSTER NODES", errs.ErrUnavailable)
