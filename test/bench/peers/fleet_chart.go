package main

import (
	"bytes"
	"fmt"
	"html"
	"slices"
)

// The distance from bar to bar and between two sets of bars, and the position and greatest length of a bar.
const (
	barStep, barGap    = 16, 10
	barLeft, barLength = 170, 210
)

// fleetChart draws the tables side by side as SVG, with a panel for each figure. The panels of a figure share their scale.
func fleetChart(tables []fleetTable) []byte {
	height := 0 // of a panel
	greatest := make(map[string]float64)
	for _, t := range tables {
		height = max(height, 50+len(t.Rows)/len(fleetFigures)*(barStep*len(t.Columns)+barGap))
		for _, r := range t.Rows {
			greatest[r.Figure] = max(greatest[r.Figure], slices.Max(r.Values))
		}
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, pictureHead, 2*panelWidth, len(fleetFigures)*height+20)
	for x, t := range tables {
		for y, figure := range fleetFigures {
			fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", x*panelWidth+20, y*height+30)
			t.draw(&b, figure, greatest[figure])
			b.WriteString("</g>\n")
		}
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// draw draws the rows of one figure. A bar of the value greatest has the full length.
func (t fleetTable) draw(b *bytes.Buffer, figure string, greatest float64) {
	hint := "shorter is better"
	if figure == workShare {
		hint = "longer is better"
	}
	fmt.Fprintf(b, `<text class="title">%s</text><text y="18">%s: %s</text>`+"\n", html.EscapeString(t.Title), figure, hint)
	y := 30
	for _, r := range t.Rows {
		if r.Figure != figure {
			continue
		}
		fmt.Fprintf(b, `<text y="%d">%d clients</text>`+"\n", y+11, r.Clients)
		for i, v := range r.Values {
			class, length := "", 1.0
			if !slices.ContainsFunc(contestants[1:], func(c contestant) bool { return c.Name == t.Columns[i] }) {
				class = ` class="ours"`
			}
			if v > 0 {
				length = max(length, barLength*v/greatest)
			}
			fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end">%s</text>`, barLeft-6, y+11, html.EscapeString(t.Columns[i]))
			fmt.Fprintf(b, `<rect%s x="%d" y="%d" width="%.1f" height="13"/>`, class, barLeft, y, length)
			fmt.Fprintf(b, `<text x="%.1f" y="%d">%s</text>`+"\n", barLeft+length+6, y+11, number(v))
			y += barStep
		}
		y += barGap
	}
}
