// Package rgroup spreads shards, such as partitions, tenants or connections, over the processes that are alive:
//
//	err := client.Group("feeds").Serve(ctx, feeds, func(ctx context.Context, s rgroup.Shard) error {
//		return follow(ctx, s.Name, s.Token()) // until ctx is canceled
//	})
//
// # Safety
//
// Each shard is an election named <group>:shard:<shard>, which is a fenced lock. The function runs only while its
// process holds that lock, and the lock is released only after the function has returned. So a shard never runs with
// two uncanceled contexts, even if the members disagree on its assignment. A function that ignores its context keeps
// its shard from moving.
//
// If Redis loses its data, a shard can run twice until its holder's next renewal, as with any lock. Where that does
// harm, check [Shard.Token] at each write, and set holdfast.WithClockTokens.
//
// # Assignment
//
// Redis stores the members, the shards that each of them lists, and one plan that assigns each shard to a member. When
// the members or their lists change, Redis asks one member to compute the next plan from the previous plan, and
// accepts the new plan only if the members are still the same. If that member proposes no plan within a second, Redis
// asks another member. Members follow only the stored plan, so a member that has given up a shard reclaims it only if
// a later plan says so.
//
// A new plan moves as few shards as possible while making the numbers of shards per member differ by at most one.
// Members may list different shards, as during a deploy. Every listed shard is then assigned, but only to a member that
// lists it, so the shares may be uneven.
//
// # Admission
//
// A process that restarts is a new member, and its dead predecessor remains a member until its membership expires. So a
// new member is admitted only when every member has sent a heartbeat since it joined, or has expired. Until then it
// gets only the shards that no admitted member lists, so a process in a crash loop takes no shards from healthy
// members.
//
// A join wakes all members, so admission normally takes a few round trips. If no admitted member has replied after a
// second, no healthy member could lose shards, so the new member is admitted anyway.
//
// # Failures
//
// [Group.Serve] retries a shard whose function fails, and keeps the others running.
//
// A member that shuts down gracefully leaves the group at once. A member that is killed or paused, or that can't reach
// Redis when it leaves, is removed after two thirds of a lease, and its shards move when their locks expire, within a
// lease. A member that can't reach Redis keeps working until its locks are about to expire, and joins again when Redis
// is back. If Redis loses its data, the members join again at their next heartbeat.
//
// # Cost
//
// Each member sends a heartbeat every fifth of its lease, or at its poll interval if that is shorter. The locks are
// renewed in batches. The fencing token and the recent terms of each shard stay in Redis, as for any election. With
// holdfast.WithTokenTTL they expire. Without that option, hash short-lived names into a fixed list of shards.
//
// A change of the members or their shards costs each member one or two heartbeats. The reply to a heartbeat lists only
// that member's shards. Changes are batched: within a minimum interval, a member reacts at most once and Redis stores
// at most one plan. That interval is 2 ms per member, and at most 500 ms.
package rgroup
