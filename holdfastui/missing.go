package holdfastui

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// missing is what a page lacks because of errors.
type missing struct {
	nodes []string // of a cluster, which are unavailable
	Waits bool     // the reports can't be read
	Err   error    // the first other error
	// DetailsErr is the first error that has cost ages or the failing jobs, but no name.
	DetailsErr error
}

// add notes err, which may be nil, and reports whether it concerns only some nodes of a cluster.
func (m *missing) add(err error) (isOfNodes bool) {
	failure, isOfNodes := errors.AsType[*errs.NodeError](err)
	if !isOfNodes {
		m.Err = cmp.Or(m.Err, err)
		return false
	}
	m.nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.nodes, failure.Addrs))))
	return true
}

// addOfDetails is add for an error that costs no name, unless it shows that a node is unavailable.
func (m *missing) addOfDetails(err error) {
	if _, isOfNodes := errors.AsType[*errs.NodeError](err); isOfNodes {
		m.add(err)
	} else {
		m.DetailsErr = cmp.Or(m.DetailsErr, err)
	}
}

// hasNames reports whether names may be among what is missing.
func (m missing) hasNames() bool { return m.Err != nil || len(m.nodes) > 0 }

// Sentence says what is missing because of nodes, or is empty.
func (m missing) Sentence() string {
	if len(m.nodes) == 0 {
		return ""
	}
	start := "The cluster node " + m.nodes[0] + " is unavailable, so its names are missing"
	if len(m.nodes) > 1 {
		start = "The cluster nodes " + strings.Join(m.nodes, " and ") + " are unavailable, so their names are missing"
	}
	if m.Waits {
		return start + ", and so are all waits, ages and deadlocks."
	}
	return start + "."
}
