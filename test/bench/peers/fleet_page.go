package main

import (
	_ "embed"
	"slices"
)

//go:embed fleet.md.tmpl
var fleetText string

// fleetFigures are in the order of the page.
var fleetFigures = []string{workShare, grantCommands, largestShare, serverCPU}

// fleetPage is what the template of the section on fleets reads.
type fleetPage struct {
	page
	fleetPlan
	Tables   []fleetTable
	Recovery []curve
}

func (p fleetPage) markdown() ([]byte, error) { return render(fleetText, p) }

// fleetTable is the results of a group, with a column for each workload.
type fleetTable struct {
	Title   string
	Rivals  bool
	Columns []string
	Rows    []fleetRow
}

// fleetRow is one figure at one number of clients, with a value for each column.
type fleetRow struct {
	Figure  string
	Clients int
	Values  []float64
}

// newFleetTable arranges results, which are indexed like clients and then like the group's workloads.
func newFleetTable(g fleetGroup, clients []int, results [][]figures) fleetTable {
	t := fleetTable{Title: g.title, Rivals: g.rivals}
	for _, w := range g.workloads {
		t.Columns = append(t.Columns, w.Name)
	}
	for _, figure := range fleetFigures {
		for i, n := range clients {
			r := fleetRow{Figure: figure, Clients: n}
			for _, f := range results[i] {
				r.Values = append(r.Values, f[figure])
			}
			t.Rows = append(t.Rows, r)
		}
	}
	return t
}

// Ahead reports whether holdfast or the best other library is ahead in a row, and by what factor.
func (t fleetTable) Ahead(r fleetRow) string {
	ours, others := r.Values[0], r.Values[1:]
	best := slices.Min(others)
	ratio := best / ours
	if r.Figure == workShare {
		best = slices.Max(others)
		ratio = ours / best
	}
	return leader(ratio, singleRunLead, t.Columns[1+slices.Index(others, best)])
}
