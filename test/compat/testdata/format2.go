package main

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/relection"
)

// label replaces the default, which has the name of the host.
const label = "compat"

// Format 2 adds elections and minimum times. A writer's handle no longer has the suffix ":write".
func init() {
	options = append(options, holdfast.WithLabel(label))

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
		noteToken(n, must(client.FencedLock(n).CurrentToken(ctx)))
	}, func(n string) {
		l := must(client.Election(n).Leader(ctx))
		equal("leader", l, relection.Leader{Label: label, Client: noted(n), Value: "here", Token: notedToken(n)})
		must(client.FencedLock(n).ForceUnlock(ctx))
		is(client.Election(n).Run(ctx, func(ctx context.Context, _ relection.Term) error {
			equal("the next term is later", must(client.Election(n).Leader(ctx)).Token > l.Token, true)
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
