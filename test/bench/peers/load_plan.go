package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// loadOnPage selects the rows of docs/benchmarks.md.
const loadOnPage = `^names/(usual|2ms|replica-\d+|cluster|overload-\d+)/|^Lock, `

// loadPlan is what -load measures, in two sections of the page.
type loadPlan struct {
	names       []namesJob
	experiments []experiment
	rounds      int           // of the experiments
	window      time.Duration // of the experiments
}

// planLoad selects the rows that match run. A zero window means the defaults. Unless profiles is empty, each namesJob
// writes a CPU profile into that folder.
func planLoad(run string, rounds int, window time.Duration, profiles string) (loadPlan, error) {
	selects, err := regexp.Compile(run)
	if err != nil {
		return loadPlan{}, fmt.Errorf("-run: %w", err)
	}
	plan := loadPlan{rounds: rounds, window: cmp.Or(window, time.Second)}
	for i, s := range scenarios {
		for e := range s.entrants {
			j := namesJob{Scenario: i, Entrant: e, Plan: s.plan(window)}
			j.Profile = profilePath(profiles, j.id())
			if selects.MatchString(j.id()) {
				plan.names = append(plan.names, j)
			}
		}
	}
	for _, e := range experiments {
		chosen := slices.DeleteFunc(slices.Clone(e.subjects), func(s subject) bool { return !selects.MatchString(e.Title + "/" + s.name) })
		if len(chosen) > 0 {
			e.subjects = chosen
			plan.experiments = append(plan.experiments, e)
		}
	}
	switch {
	case len(plan.names)+len(plan.experiments) == 0:
		return plan, fmt.Errorf("%q selects nothing; match rows as in %q or %q", run, "names/2ms/holdfast", "four clients/redsync")
	case profiles != "" && len(plan.names) == 0:
		return plan, errors.New("-profile applies only to the rows that begin with names/; select one of them")
	}
	return plan, nil
}

// compare writes each section that has a selected row. If out is empty, it prints their tables instead.
func (p loadPlan) compare(ctx context.Context, out string) error {
	if len(p.names) > 0 {
		if err := compareNames(ctx, p.names, out); err != nil {
			return err
		}
	}
	if len(p.experiments) == 0 {
		return nil
	}
	return compareUnderLoad(ctx, p, out)
}
