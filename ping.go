package holdfast

import (
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/checkup"
)

// checker is a *checkup.Checker, without the go-redis types behind it.
type checker interface {
	Ping(context.Context) error
	Diagnose(context.Context) ([]Check, error)
}

// Ping checks that this client's locks will work. Use it at startup and in readiness probes, but not in a liveness
// probe, because a restart doesn't repair Redis. It opens a pub/sub connection for each primary, so call it every few
// seconds at most, not per request.
//
// Ping sends the commands that a lock uses to every primary that can store one of the client's locks, which is only one
// primary if the prefix has a hash tag. It uses the client's prefix, and waits for the replicas of [WithReplicas]. It
// needs the ACL permissions of [Client.Lock], and doesn't check those of other primitives. It acquires no lock and
// leaves no keys behind. Ping blocks for a few round trips. It retries for the command timeout if Redis doesn't reply,
// and returns early if ctx is canceled.
//
// The error text says what is wrong and how to fix it. These errors mean that locks won't work:
//
//   - [ErrUnavailable] if a primary doesn't reply, is a replica or is loading its data, or if a slot has no primary.
//     These conditions are often temporary, so don't exit because of them.
//   - [ErrDenied] for a wrong password, an untrusted TLS certificate, a missing ACL permission, full memory, or a
//     single-server client on a cluster.
//   - [ErrNotReplicated] if too few replicas acknowledge a write.
//   - [ErrInvalid] if the server is older than Redis 6.2.
//   - [ErrClosed], or the context's error.
//
// Two errors mean that locks work, with a limitation. Ping returns them only if nothing else is wrong, so a
// readiness probe can tolerate them, as the example does:
//
//   - [ErrEvicts] if a primary may evict locks when its memory is full.
//   - [ErrNoPubSub] if waiters have to poll. It also matches its cause, such as ErrDenied for a forbidden channel.
//
// The version and the eviction policy are checked only if the user may run INFO. The first Ping that finds no failure
// also checks the permissions at the sentinels of [Open], in the background, and logs a refusal.
func (c *Client) Ping(ctx context.Context) error {
	if err := checkContext(ctx, "Ping"); err != nil {
		return err
	}
	if err := c.checker.Ping(ctx); err != nil {
		return fmt.Errorf("holdfast: ping: %w", err)
	}
	return nil
}

// Diagnose runs the checks of [Client.Ping] and a few advisory checks, and returns the result of each. It blocks like
// Ping, and on a slow Redis for a few dozen replies. The command holdfast doctor prints the same results.
//
// Locks work unless a result is [CheckFailed]. On a cluster each result is the worst of all primaries. The checks are,
// in this order:
//
//   - connection fails without a reply, or for a wrong password or database. It warns of a duration that may lack its
//     unit, and of a prefix with a carriage return, quotes or the like.
//   - tls fails if the handshake fails. It warns of an unverified certificate, and of an unencrypted connection to
//     another host or through Sentinel.
//   - version fails if the server is older than Redis 6.2.
//   - topology fails for a replica, a sentinel, the wrong kind of client or a slot without a primary, and if the
//     sentinels in the URL of [Open] name different primaries. It warns of a redis:// URL to a cluster node that serves
//     all slots, and of a *redis.MultiDBClient.
//   - rights fails if a command or key is denied, or if a sentinel in the URL of [Open] refuses the subscription that
//     announces a failover. It warns if only the queue of waiting clients is denied.
//   - eviction fails if memory is full. It warns if locks can be evicted.
//   - persistence fails if the server rejects writes because it can't save. It warns if the append-only file is off, or
//     isn't synced to disk (appendfsync no, no-appendfsync-on-rewrite yes). Without CONFIG GET, it passes if that file
//     is on.
//   - replicas fails if too few replicas acknowledge a write ([WithReplicas], min-replicas-to-write). It warns if there
//     are replicas but locks don't wait for them, and of a timeout of WithReplicas that may lack its unit.
//   - pubsub warns if a test message doesn't arrive, or if PUBLISH counts no subscribers, as through some proxies.
//   - round-trip warns if two replies take over a thirtieth of the command timeout: 100 ms with the default of 3 s. It
//     fails if Redis replies, but later than the client waits. Redis counts as hung after 2.5 s, or a longer read timeout.
//
// A check is skipped if another failure prevents it, or if it needs INFO and the server doesn't provide it. Grant INFO,
// or the eviction policy isn't checked.
//
// A failed check is not an error of Diagnose. Its errors are [ErrClosed], the context's error, and [ErrInvalid] if
// the client's prefix or name mapper yields invalid keys.
func (c *Client) Diagnose(ctx context.Context) ([]Check, error) {
	if err := checkContext(ctx, "Diagnose"); err != nil {
		return nil, err
	}
	checks, err := c.checker.Diagnose(ctx)
	if err != nil {
		return nil, fmt.Errorf("holdfast: diagnose: %w", err)
	}
	return checks, nil
}

// Check is the result of one check of [Client.Diagnose]. Its fields are:
//
//	Name   CheckName    which check it is
//	Status CheckStatus  its outcome
//	Detail string       what was found
//	Advice string       what to do about it; empty if there is nothing to do
//	Err    error        what Ping reports for it; nil if it passed or is advisory
type Check = checkup.Check

// CheckName is the name of a [Check], such as "eviction". It is a string type. [Client.Diagnose] lists its values.
type CheckName = checkup.Name

// CheckStatus is the outcome of a [Check]. It is a string type.
type CheckStatus = checkup.Status

// Values of [CheckStatus].
const (
	// CheckOK means that nothing is wrong.
	CheckOK CheckStatus = checkup.OK
	// CheckSkipped means that the server doesn't provide the information, or that another failure prevented the check.
	CheckSkipped CheckStatus = checkup.Skipped
	// CheckWarning means that locks work, with a risk or a limitation.
	CheckWarning CheckStatus = checkup.Warning
	// CheckFailed means that locks won't work.
	CheckFailed CheckStatus = checkup.Failed
)
