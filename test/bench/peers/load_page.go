package main

import (
	_ "embed"
	"slices"
	"time"
)

//go:embed load.md.tmpl
var loadText string

// loadPage is what the template of the section on a busy name reads.
type loadPage struct {
	page
	Panels    []panel
	Rounds    int
	RoundTrip float64 // in milliseconds
}

// ShortWork returns how many milliseconds a sleep of 1 ms took: the median of the runs that served any.
func (p loadPage) ShortWork() float64 {
	var times []float64
	for _, panel := range p.Panels {
		if panel.work == time.Millisecond {
			times = append(times, panel.workTimes...)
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
	Curves    []curve   // one for each subject
	workTimes []float64 // in milliseconds, of each run that served any request
}

// curve is the results of one subject, by rising rate.
type curve struct {
	Name   string
	Points []point
}

// point is the requests per second of one subject at one rate. All rounds have the same arrivals.
type point struct {
	Offered float64
	Served  series
}

// Share returns the share that the median round has served.
func (p point) Share() float64 { return median(p.Served) / p.Offered }

// Offered returns the offered rates. All subjects get the same arrivals.
func (p panel) Offered() (rates []float64) {
	for _, r := range p.Curves[0].Points {
		rates = append(rates, r.Offered)
	}
	return rates
}

// MostOffered returns the highest offered rate.
func (p panel) MostOffered() float64 { return slices.Max(p.Offered()) }

// ServesAll reports whether every subject served every request, so that a table would only repeat the offered rates.
func (p panel) ServesAll() bool {
	return !slices.ContainsFunc(p.Curves, func(c curve) bool {
		return slices.ContainsFunc(c.Points, func(r point) bool { return slices.Min(r.Served) < r.Offered })
	})
}
