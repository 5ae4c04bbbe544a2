package inspect

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// Progress tells how far an iteration of holdfast.Client.Locks has come, in SCAN commands.
type Progress struct {
	// Done is the number of SCAN commands whose keys have been read.
	Done int
	// Total estimates the final number of SCAN commands, and is at least Done. It is 0 if a server doesn't answer DBSIZE,
	// which the ACL may deny.
	Total int
}

type progressKey struct{}

// WithProgress returns a context that makes holdfast.Client.Locks call report after each SCAN command that doesn't
// complete its scan of a server. The calls are made on the iterating goroutine. If the database is so small that one
// command scans it, report is never called.
func WithProgress(ctx context.Context, report func(Progress)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// meter counts the SCAN commands of one iteration.
type meter struct {
	report   func(Progress) // nil if nobody asked
	estimate func() int     // returns Progress.Total; only the first call asks Redis
	done     int
}

// step counts one SCAN, and reports if the scan of its server continues.
func (m *meter) step(continues bool) {
	m.done++
	if m.report == nil || !continues {
		return
	}
	p := Progress{Done: m.done}
	if total := m.estimate(); total > 0 {
		p.Total = max(total, m.done)
	}
	m.report(p)
}

// estimateScans estimates how many SCAN commands visit all keys of the nodes. It returns 0 if that is unknown.
func estimateScans(ctx context.Context, s *core.Services, nodes []script.Node, count int64) (scans int) {
	for _, node := range nodes {
		size, err := core.Query(ctx, s, node.Size)
		if err != nil {
			return 0 // the iteration doesn't need it
		}
		scans += int(size/count) + 1
	}
	return scans
}
