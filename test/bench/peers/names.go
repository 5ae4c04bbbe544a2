package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"
)

//go:embed names.md.tmpl
var namesText string

// namesPage is what the template of the section on new names reads.
type namesPage struct {
	page
	Runs []namesRow
}

// namesRow is the result of a namesJob, with what the relays saw.
type namesRow struct {
	namesResult
	Title, Name, Server string
	Connections         int
}

// Latency formats a time of the served requests.
func (r namesRow) Latency(millis float64) string {
	if r.Served == 0 {
		return "-"
	}
	return number(millis)
}

// compareNames runs the jobs and writes the page's section on a new name for each request.
func compareNames(ctx context.Context, jobs []namesJob, out string) error {
	// This process only relays. A second thread would spin on a processor that the client or Redis needs.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var p namesPage
	for _, j := range jobs {
		r, err := p.Control.undisturbed(j.id(), func() (namesRow, error) { return j.run(ctx) })
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "%s: served %.0f of %.0f a second, median %.2f ms\n", j.id(), r.Served, r.Offered, r.Median)
		if r.Failed > 0 {
			fmt.Fprintf(os.Stderr, "%s: first error: %s\n", j.id(), r.FirstFailure)
		}
		p.Runs, p.Server = append(p.Runs, r), r.Server
	}
	return namesSection.publish(out, namesText, p)
}

// run runs the job in a new process, on a new deployment.
func (j namesJob) run(ctx context.Context) (namesRow, error) {
	ctx, cancel := context.WithTimeout(ctx, j.Plan.Window+2*time.Minute)
	defer cancel()
	var d deployment
	if err := d.start(ctx, scenarios[j.Scenario]); err != nil {
		return namesRow{}, errors.Join(err, d.Close())
	}
	r, err := j.runOn(ctx, &d)
	err = errors.Join(err, d.Close())
	for _, link := range d.relays {
		r.Connections += link.mostOpen
	}
	return r, err
}

func (j namesJob) runOn(ctx context.Context, d *deployment) (r namesRow, err error) {
	s := scenarios[j.Scenario]
	r.Title, r.Name = s.title, s.entrants[j.Entrant].name
	j.Relay = d.relays[0].addr()
	for _, srv := range d.primaries {
		j.Primaries = append(j.Primaries, srv.Addr())
	}
	if r.Server, err = serverVersion(ctx, j.Primaries[0]); err != nil {
		return r, err
	}
	r.namesResult, err = inChild[namesResult](ctx, namesJobEnv, j)
	return r, err
}
