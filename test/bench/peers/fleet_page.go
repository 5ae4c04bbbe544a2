package main

import _ "embed"

//go:embed fleet.md.tmpl
var fleetText string

// fleetPage is what the template of the section on fleets reads.
type fleetPage struct {
	page
	Rounds   int
	Tables   []fleetTable
	Recovery []curve
}

// fleetTable is the results of a group, with a column for each workload.
type fleetTable struct {
	Title   string
	Columns []string
	Rows    []fleetRow
}

// fleetRow is one figure at one number of clients, with a cell for each column.
type fleetRow struct {
	Figure  string
	Clients int
	Cells   []series
}

// newFleetTable arranges results, which are indexed like clients, then like the group's workloads, and then by round.
func newFleetTable(g fleetGroup, clients []int, results [][][]figures) fleetTable {
	t := fleetTable{Title: g.title}
	for _, w := range g.workloads {
		t.Columns = append(t.Columns, w.Name)
	}
	for _, figure := range []string{workShare, grantCommands, largestShare, serverCPU} {
		for i, n := range clients {
			r := fleetRow{Figure: figure, Clients: n}
			for _, rounds := range results[i] {
				r.Cells = append(r.Cells, seriesOf(rounds, figure))
			}
			t.Rows = append(t.Rows, r)
		}
	}
	return t
}
