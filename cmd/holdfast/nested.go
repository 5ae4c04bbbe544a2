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
func (p *program) warnSelfDeadlock(ctx context.Context, client *holdfast.Client, r readings) {
	outer := p.outerOwners()
	if len(outer) == 0 {
		return
	}
	for _, name := range r.all() {
		info, err := client.Inspect(ctx, name)
		if err != nil { // acquiring the lock reports the error
			continue
		}
		for _, h := range info.Holders {
			if !h.Done && slices.ContainsFunc(outer, func(owner string) bool { return clientOf(owner) == clientOf(h.Owner) }) {
				p.warnf("%q is held by the holdfast run that started this one, and stays held until this command exits; "+
					"use another name for the nested run", name)
				return
			}
		}
	}
}

// clientOf returns the client ID in a holder ID. A run that holds both readings of its name has two holder IDs.
func clientOf(holderID string) string {
	client, _, _ := strings.Cut(holderID, ":")
	return client
}
