package holdfastui

import (
	"fmt"
	"slices"
	"unicode"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// A figure is one column of nodes, narrow enough for a phone. Sizes are in pixels.
const (
	figureWidth = 330
	nodeWidth   = 290
	nodeHeight  = 30 // with one line
	lineHeight  = 16 // as in page.html
	arrowLength = 32
	maxColumns  = 36 // of a line
	maxNodes    = 8
	maxCycles   = 3
	maxChains   = 3
)

// severity is the CSS class of a figure and its arrows.
type severity string

const (
	ordinary   severity = ""
	possible   severity = "possible"
	deadlocked severity = "deadlock"
)

// figure is a cycle or a chain of waits, from top to bottom.
type figure struct {
	Title string
	Class severity
	Nodes []node

	isCycle bool
}

// node is a process or a name.
type node struct {
	Title   string
	Caption []string // the lines of the title, escaped
	IsName  bool
	Y       int

	verb string // labels the arrow to the next node
}

// arrow leads from a process to a name that it waits for, or from a name to a process that holds it.
type arrow struct {
	Path  string
	Label string
	X, Y  int // of the label
	Waits bool
}

// newFigures returns the first cycles, and the chains that the most calls wait in.
func newFigures(deadlocks []holdfast.Deadlock, s *summary) (figures []figure) {
	inCycle := make(map[string]bool)
	for i, d := range deadlocks {
		if i < maxCycles {
			figures = append(figures, newCycle(d))
		}
		for _, w := range d.Steps {
			inCycle[w.Key] = true
		}
	}
	chains := 0
	for _, b := range s.Bottlenecks {
		if !inCycle[b.Key] && chains < maxChains {
			figures, chains = append(figures, newChain(b, s)), chains+1
		}
	}
	return figures
}

func newCycle(d holdfast.Deadlock) figure {
	f := figure{Title: "Deadlock", Class: deadlocked, isCycle: true}
	if d.Possible {
		f.Title, f.Class = "Possible deadlock", possible
	}
	for _, w := range d.Steps {
		name := node{Title: w.Name, IsName: true, verb: "held by"}
		if len(w.BlockedBy) == 0 {
			name.verb = "goes first to"
		}
		f.Nodes = append(f.Nodes, node{Title: w.Label(), verb: "waits for"}, name)
	}
	return f.layOut()
}

// newChain returns the path to end that has the most calls.
func newChain(end inspect.Bottleneck, s *summary) figure {
	path := []inspect.Bottleneck{end}
	for b := end; len(b.Behind) > 0; {
		b = b.Behind[0]
		path = append(path, b)
	}
	slices.Reverse(path)
	f := figure{Title: count(end.Calls, "call"), Class: ordinary}
	if len(end.Behind) > 1 {
		f.Title += fmt.Sprintf("; the worst of %d chains", len(end.Behind))
	}
	f.Nodes = []node{{Title: count(path[0].Direct, "call") + " in " + waiters(s.byKey[path[0].Key]), verb: "waiting for"}}
	for _, b := range path {
		f.Nodes = append(f.Nodes, node{Title: b.Name, IsName: true, verb: "held by"})
		holder := node{Title: s.holders(b.Key), verb: "waiting for"}
		if b.Inferred {
			holder.verb = "probably waiting for"
		}
		if holder.Title == "" && hasHolders(b.Kind) {
			holder.Title = s.byKey[b.Key][0].Holder()
		}
		if holder.Title != "" {
			f.Nodes = append(f.Nodes, holder)
		}
	}
	return f.layOut()
}

// layOut leaves out the middle of a long figure, and places the nodes.
func (f figure) layOut() figure {
	if n := len(f.Nodes); n > maxNodes {
		const head = 2
		tail := n - (maxNodes - head - 2) + n%2 // a process
		gap := node{Title: "… " + count((tail-head)/2, "more name") + " …", verb: "held by"}
		f.Nodes = slices.Concat(f.Nodes[:head], []node{gap}, f.Nodes[tail:])
	}
	y := 1
	for i := range f.Nodes {
		n := &f.Nodes[i]
		n.Caption = wrap(text(shortName(n.Title))) // as in the tables, so that a reader can match them
		n.Y = y
		y = n.bottom() + arrowLength
	}
	return f
}

// wrap splits s into lines that fit into a node. Characters beyond Latin, Greek and Cyrillic may take two columns.
func wrap(s string) (lines []string) {
	const lastNarrow = 0x52f
	start, columns := 0, 0
	for i, r := range s {
		width := 1
		if unicode.Is(unicode.Mn, r) { // a mark stays with its letter
			width = 0
		} else if r > lastNarrow {
			width = 2
		}
		if columns += width; columns > maxColumns {
			lines = append(lines, s[start:i])
			start, columns = i, width
		}
	}
	return append(lines, s[start:])
}

// Arrows returns an arrow from each node to the next. In a cycle, the last arrow leads back along the right side.
func (f figure) Arrows() (arrows []arrow) {
	const x, right = 40, nodeWidth + 1
	last := f.Nodes[len(f.Nodes)-1]
	for _, n := range f.Nodes[:len(f.Nodes)-1] {
		path := fmt.Sprintf("M%d %d V%d", x, n.bottom(), n.bottom()+arrowLength)
		arrows = append(arrows, arrow{Path: path, Label: n.verb, X: x + 14, Y: n.bottom() + 20, Waits: !n.IsName})
	}
	if f.isCycle {
		path := fmt.Sprintf("M%d %d H%d V%d H%d", right, last.Y+nodeHeight/2, figureWidth-4, 1+nodeHeight/2, right)
		arrows = append(arrows, arrow{Path: path, Label: last.verb, X: figureWidth - 12 - 7*len(last.verb), Y: last.Y - 12})
	}
	return arrows
}

// ViewBox returns the SVG attribute of that name.
func (f figure) ViewBox() string {
	return fmt.Sprintf("0 0 %d %d", figureWidth, f.Nodes[len(f.Nodes)-1].bottom()+1)
}

// Width returns the width of the node's box.
func (node) Width() int { return nodeWidth }

// Height returns the height of the node's box, which grows with its caption.
func (n node) Height() int { return nodeHeight + (len(n.Caption)-1)*lineHeight }

func (n node) bottom() int { return n.Y + n.Height() }
