package main

import (
	_ "embed"
	"slices"
)

//go:embed peers.md.tmpl
var loopbackText string

// loopbackPage is what the template of the comparison on loopback reads.
type loopbackPage struct {
	page
	Rivals []contestant // those that have a ratio in any row
	Rows   []loopbackRow
	// HasMedians adds a table with the rivals' own figures. They depend on the machine's speed, so the page omits them.
	HasMedians bool
}

// loopbackRow is one figure of one workload.
type loopbackRow struct {
	Work, Figure string
	rounds       map[string][]figures // by contestant's name
}

// add adds the rows of a workload.
func (p *loopbackPage) add(w workload, rounds map[string][]figures) {
	for _, what := range w.shows {
		p.Rows = append(p.Rows, loopbackRow{w.title, what, rounds})
	}
	for _, c := range w.contestants {
		isListed := slices.ContainsFunc(p.Rivals, func(rival contestant) bool { return rival.Name == c.Name })
		if c.Name != ours && !isListed && len(rounds[c.Name]) > 0 {
			p.Rivals = append(p.Rivals, c)
		}
	}
}

// Ours returns holdfast's median, or a dash if holdfast hasn't run.
func (r loopbackRow) Ours() string {
	if len(r.rounds[ours]) == 0 {
		return "-"
	}
	return number(median(seriesOf(r.rounds[ours], r.Figure)))
}

// Of returns the rival's figure in each round.
func (r loopbackRow) Of(rival contestant) series { return seriesOf(r.rounds[rival.Name], r.Figure) }

// Ratio returns holdfast's figure divided by the rival's in each round. It is empty unless both have run.
func (r loopbackRow) Ratio(rival contestant) (ratios series) {
	own, other := r.rounds[ours], r.rounds[rival.Name]
	for i := range min(len(own), len(other)) {
		ratios = append(ratios, own[i][r.Figure]/other[i][r.Figure])
	}
	return ratios
}
