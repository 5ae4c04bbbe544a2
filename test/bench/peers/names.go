package main

import (
	"cmp"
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

// Lateness returns the greatest Lateness of any run.
func (p namesPage) Lateness() (worst float64) {
	for _, r := range p.Runs {
		worst = max(worst, r.Lateness)
	}
	return worst
}

// namesRow is the result of a namesJob, with what the relays saw.
type namesRow struct {
	namesResult
	Title, Name, Server string
	RoundTrip           float64 // of an idle relay, in milliseconds
	Lateness            float64 // the mean time by which the worst relay exceeded its delay, in milliseconds
	RelayLoad           float64 // the share of one processor that all relays used
	Connections         int
}

// Latency formats a time in milliseconds and in round trips.
func (r namesRow) Latency(millis float64) string {
	if r.Served == 0 {
		return "-"
	}
	return fmt.Sprintf("%s (%.2f)", number(millis), millis/r.RoundTrip)
}

// compareNames runs the jobs and writes the page's section on a new name for each request.
func compareNames(ctx context.Context, jobs []namesJob, out string) error {
	// This process only relays. A second thread would spin on a processor that the client or Redis needs.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var p namesPage
	for _, j := range jobs {
		r, err := j.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", j.id(), err)
		}
		fmt.Fprintf(os.Stderr, "%s: served %.0f of %.0f a second, median %.2f ms; round trip %.2f ms, relay %.2f ms late on %.0f%% of a processor\n",
			j.id(), r.Served, r.Offered, r.Median, r.RoundTrip, r.Lateness, 100*r.RelayLoad)
		if r.Failed > 0 {
			fmt.Fprintf(os.Stderr, "%s: first error: %s\n", j.id(), r.FirstFailure)
		}
		p.Runs, p.Server, p.Time = append(p.Runs, r), r.Server, min(cmp.Or(p.Time, j.Plan.Window), j.Plan.Window)
	}
	text, err := render(namesText, p)
	if err != nil {
		return err
	}
	if out == "" {
		return printTables(os.Stdout, text)
	}
	return namesSection.write(out, text, nil)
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
		r.Lateness = max(r.Lateness, ms(link.replies.late)/float64(max(1, link.replies.delivered)))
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
	if r.RoundTrip, err = roundTrip(ctx, j.Relay); err != nil {
		return r, err
	}
	start := time.Now()
	before, err := cpuUsed(ctx)
	if err != nil {
		return r, err
	}
	if r.namesResult, err = inChild[namesResult](ctx, namesJobEnv, j); err != nil {
		return r, err
	}
	after, err := cpuUsed(ctx)
	r.RelayLoad = (after[clientCPU] - before[clientCPU]) / float64(time.Since(start).Microseconds())
	return r, err
}
