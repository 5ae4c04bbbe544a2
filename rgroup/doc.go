// Package rgroup spreads shards, such as partitions, tenants or connections, over the processes that are alive:
//
//	err := client.Group("feeds").Serve(ctx, feeds, func(ctx context.Context, s rgroup.Shard) error {
//		return follow(ctx, s.Name, s.Token()) // until ctx is canceled
//	})
//
// # Safety
//
// Each shard is an election named <group>:shard:<shard>, whose lock is released only after the function has returned.
// So a shard never runs with two uncanceled contexts, and a function that ignores its context keeps its shard from
// moving. If Redis loses its data, a shard can run twice until its holder's next renewal. Where that does harm, check
// [Shard.Token] at each write.
//
// # Assignment
//
// Redis stores one plan, which assigns each shard to a member that lists it. Members may list different shards, as
// during a deploy. A new plan moves as few shards as possible, while the numbers of shards per member differ by at most
// one if the lists allow that.
//
// A new member takes no shards from others until every member has sent a heartbeat or has expired, which normally takes
// a few round trips. So a process in a crash loop takes no shards from healthy members. If no admitted member replies
// within a second, the new member is admitted anyway.
//
// A member that shuts down leaves at once. If it can't reach Redis, Serve tries for a command timeout. If that fails, or
// the member is killed or paused, its shards move within a lease. A member that can't reach Redis works until its locks
// are about to expire, and joins again when Redis is back.
//
// # Cost
//
// Each member sends a heartbeat every fifth of its lease, or at its poll interval if that is shorter. Each shard's
// token stays in Redis, so set holdfast.WithTokenTTL, or hash short-lived names into a fixed list of shards.
package rgroup
