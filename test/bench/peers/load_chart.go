package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"slices"
)

// The size of a panel, and the position and size of its plot.
const (
	panelWidth, panelHeight = 460, 290
	plotLeft, plotTop       = 62, 50
	plotWidth, plotHeight   = 245, 185
)

// curveStyles are legible on light and dark pages. Dashes tell curves apart where they overlap.
var curveStyles = []struct{ color, dashes string }{
	{"#2f81f7", "none"},
	{"#e16f24", "7 4"},
	{"#2da44e", "2 4"},
	{"#a475f9", "10 3 2 3"},
	{"#e85aad", "4 4"},
	{"#bf8700", "12 4"},
}

// loadChart draws served against offered rate as SVG, two panels side by side.
func loadChart(panels []panel) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, pictureHead, 2*panelWidth, (len(panels)+1)/2*panelHeight+10)
	for i, p := range panels {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%2*panelWidth, i/2*panelHeight)
		p.draw(&b)
		b.WriteString("</g>\n")
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func (p panel) draw(b *bytes.Buffer) {
	mostServed := 0.0
	for _, c := range p.Curves {
		for _, r := range c.Results {
			mostServed = max(mostServed, r.Served)
		}
	}
	xTicks, yTicks := ticks(slices.Max(p.Offered())), ticks(mostServed)
	xMax, yMax := slices.Max(xTicks), slices.Max(yTicks)
	x := func(offered float64) float64 { return plotLeft + plotWidth*offered/xMax }
	y := func(served float64) float64 { return plotTop + plotHeight*(1-served/yMax) }
	text := func(x, y float64, anchor, s string) {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(s))
	}
	line := func(x1, y1, x2, y2 float64, style string) {
		fmt.Fprintf(b, `<path d="M%.1f %.1fL%.1f %.1f" %s/>`+"\n", x1, y1, x2, y2, style)
	}
	legend := func(row int, name, style string) {
		left, top := x(xMax)+14, y(yMax)+6+20*float64(row)
		line(left, top, left+26, top, style)
		text(left+32, top+4, "start", name)
	}

	fmt.Fprintf(b, `<text class="title" x="20" y="22">%s</text>`+"\n", html.EscapeString(p.Title))
	text(20, 40, "start", "served per second")
	text(x(xMax/2), y(0)+36, "middle", "offered per second")
	for _, t := range yTicks {
		line(x(0), y(t), x(xMax), y(t), `stroke="#8c959f" stroke-opacity="0.3"`)
		text(x(0)-6, y(t)+5, "end", number(t))
	}
	for _, t := range xTicks {
		text(x(t), y(0)+18, "middle", number(t))
	}
	const ideal = `stroke="#8c959f"`
	end := min(xMax, yMax)
	line(x(0), y(0), x(end), y(end), ideal)
	legend(len(p.Curves), "all served", ideal)

	for i, c := range p.Curves {
		s := curveStyles[i%len(curveStyles)]
		if n := slices.IndexFunc(contestants, func(k contestant) bool { return k.Name == c.Name }); n >= 0 {
			s = curveStyles[n%len(curveStyles)] // a library looks the same in all panels
		}
		style := fmt.Sprintf(`stroke="%s" stroke-width="2" stroke-dasharray="%s"`, s.color, s.dashes)
		legend(i, c.Name, style)
		for n, r := range c.Results {
			if n > 0 {
				line(x(c.Results[n-1].Offered), y(c.Results[n-1].Served), x(r.Offered), y(r.Served), style)
			}
			fmt.Fprintf(b, `<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`+"\n", x(r.Offered), y(r.Served), s.color)
		}
	}
}

// ticks returns up to six round numbers from 0 to at least most.
func ticks(most float64) []float64 {
	step := math.Pow(10, math.Floor(math.Log10(max(most/5, 1))))
	for _, factor := range []float64{1, 2, 5, 10} {
		if 5*factor*step >= most {
			step *= factor
			break
		}
	}
	all := []float64{0, step}
	for last := step; last < most; last += step {
		all = append(all, last+step)
	}
	return all
}
