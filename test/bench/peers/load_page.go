package main

import (
	_ "embed"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
)

//go:embed load.md.tmpl
var loadText string

// loadPage is what the template of the section on load reads.
type loadPage struct {
	page
	Panels    []panel
	RoundTrip float64 // in milliseconds
}

func (p loadPage) markdown() ([]byte, error) { return render(loadText, p) }

// ShortWork returns how many milliseconds a sleep of 1 ms took: the median of the runs that served any.
func (p loadPage) ShortWork() float64 {
	var times []float64
	for _, panel := range p.Panels {
		for _, c := range panel.Curves {
			for _, r := range c.Results {
				if panel.work == time.Millisecond && r.Served > 0 {
					times = append(times, r.Work.Seconds()*1000)
				}
			}
		}
	}
	if len(times) == 0 {
		return 0
	}
	return median(times)
}

// panel is an experiment with its results.
type panel struct {
	experiment
	Curves []curve // one for each subject
}

// curve is the results of one subject, by rising rate.
type curve struct {
	Name    string
	Results []load.Result
}

// Offered returns the offered rates. All subjects get the same arrivals.
func (p panel) Offered() (rates []float64) {
	for _, r := range p.Curves[0].Results {
		rates = append(rates, r.Offered)
	}
	return rates
}

// MostOffered returns the highest offered rate.
func (p panel) MostOffered() float64 { return slices.Max(p.Offered()) }

// ServesAll reports whether every subject served every request, so that a table would only repeat the offered rates.
func (p panel) ServesAll() bool {
	return !slices.ContainsFunc(p.Curves, func(c curve) bool {
		return slices.ContainsFunc(c.Results, func(r load.Result) bool { return r.Served < r.Offered })
	})
}

// Ahead reports for each rate whether holdfast or the best other library is ahead. It is empty without rivals.
func (p panel) Ahead() (cells []string) {
	if !p.rivals {
		return nil
	}
	for i, ours := range p.Curves[0].Results {
		rival := p.Curves[1]
		for _, c := range p.Curves[2:] {
			if c.Results[i].Served > rival.Results[i].Served {
				rival = c
			}
		}
		cells = append(cells, leader(ours.Served/rival.Results[i].Served, singleRunLead, rival.Name))
	}
	return cells
}
