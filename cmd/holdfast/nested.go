package main

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// outerOwners returns the holder IDs of all enclosing runs.
func (p *program) outerOwners() []string {
	return strings.Fields(p.env.get("HOLDFAST_OUTER") + " " + p.env.get("HOLDFAST_OWNER"))
}

// warnSelfDeadlock prints a warning if an enclosing run holds the lock. Without it, a nested run
// of the same name would appear to hang.
func (p *program) warnSelfDeadlock(ctx context.Context, client *holdfast.Client, name string) {
	outer := p.outerOwners()
	if len(outer) == 0 {
		return
	}
	info, err := client.Inspect(ctx, name)
	if err != nil { // acquiring the lock reports the error
		return
	}
	for _, h := range info.Holders {
		if !h.Done && slices.Contains(outer, h.Owner) {
			p.warnf("%q is held by the holdfast run that started this one, and stays held until this command exits; "+
				"use another name for the nested run", name)
		}
	}
}
