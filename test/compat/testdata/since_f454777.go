package main

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/relection"
)

// Elections, minimum times and two public types were added in f454777.
func init() {
	aliases = append(aliases, &holdfast.Wanted{}, &holdfast.HeldLock{})

	states["election"] = state{func(n string) {
		told := make(chan error, 2)
		go func() {
			told <- client.Election(n).Run(ctx, func(ctx context.Context, t relection.Term) error {
				told <- t.Proclaim(ctx, "here")
				select {} // leads until the process dies
			})
		}()
		ok(<-told)
		note(n, client.ID())
	}, func(n string) {
		l := must(client.Election(n).Leader(ctx))
		equal("leader", l, relection.Leader{Label: l.Label, Client: noted(n), Value: "here", Token: 1})
		must(client.FencedLock(n).ForceUnlock(ctx))
		is(client.Election(n).Run(ctx, func(ctx context.Context, _ relection.Term) error {
			equal("next term", must(client.Election(n).Leader(ctx)).Token, 2)
			return context.Canceled
		}), context.Canceled)
	}}

	states["minimum-time"] = state{func(n string) {
		note(n, must(must(client.Lock(n).TryLock(ctx, holdfast.AtLeast(time.Hour))).Detach()))
	}, func(n string) {
		ok(must(client.Resume(ctx, noted(n))).Unlock(ctx))
		is(errOf(client.Lock(n).TryLock(ctx)), holdfast.ErrNotAcquired)
	}}
}
