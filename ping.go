package holdfast

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/conn/dial"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/feature/checkup"
)

// checker is a *checkup.Checker, without the go-redis types behind it.
type checker interface {
	Ping(context.Context) error
	Diagnose(context.Context) ([]Check, error)
}

// Ping checks that this client's locks will work. Use it at startup and in readiness probes, every few seconds at most.
// Don't use it in a liveness probe, because a restart doesn't repair Redis.
//
// Ping sends the commands of [Client.Lock] to every primary that can store the client's locks, so it needs the ACL
// permissions for those commands. It doesn't check the permissions of other kinds of lock, or of other primitives. It
// acquires no lock and leaves no keys. It blocks for a few round trips, or for the command timeout if Redis doesn't
// reply. The error's text says how to fix the cause. These errors mean that locks won't work:
//
//   - [ErrUnavailable] if a primary doesn't reply, is a replica or is loading its data, or if a slot has no primary.
//     That is often temporary, so don't exit because of it.
//   - [ErrDenied] or [ErrNotReplicated].
//   - [ErrInvalid] if the server is older than Redis 6.2.
//   - [ErrClosed], or the context's error.
//
// Two errors mean that locks work, with a limitation. Ping returns them only if nothing else is wrong, so a readiness
// probe can tolerate them, as the example does:
//
//   - [ErrEvicts] if a primary may evict locks. That check needs INFO.
//   - [ErrNoPubSub] if waiters have to poll. It also matches its cause, such as ErrDenied.
func (c *Client) Ping(ctx context.Context) error {
	if err := checkContext(ctx, "Ping"); err != nil {
		return err
	}
	if err := c.checker.Ping(ctx); err != nil {
		return fmt.Errorf("holdfast: ping: %w", err)
	}
	return nil
}

// Diagnose runs the checks of [Client.Ping] and a few advisory checks, and returns the result of each, as the command
// "holdfast doctor" prints them. [CheckName] lists the checks. Grant the ACL user INFO and CONFIG GET. Without them,
// some checks are skipped or less exact.
//
// Diagnose blocks like Ping. If Redis is slow, Diagnose can take a few dozen times as long as one reply.
//
// Locks work unless a result is [CheckFailed]. On a cluster each result is the worst of all primaries. A failed check
// is not an error of Diagnose. Errors:
//
//   - [ErrInvalid] if the client's prefix or name mapper yields invalid keys.
//   - [ErrClosed], or the context's error.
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
//	Err    error        the error, as Ping reports it; nil if it passed or is advisory
type Check = checkup.Check

// CheckName is the name of a [Check], such as "eviction". It is a string type. [Client.Diagnose] returns the
// checks in this order:
//
//   - connection: whether Redis replies, and accepts the password and the database. The check also warns about a
//     duration that seems to lack a unit.
//   - tls: whether the handshake succeeds, the connection is encrypted, and the server's certificate is verified. With
//     TLS and the default timeouts of [Open], the client normally keeps its connections open during a short stall of
//     Redis. That requires the operating system to report unacknowledged packets. If such a client runs on a system
//     that doesn't report them, the result says so, but that alone is not a warning.
//   - version: Redis 6.2 or later.
//   - topology: whether the kind of go-redis client suits the server, whether every slot has a primary, and whether the
//     sentinels in the URL of [Open] agree on the primary. Without a cluster or sentinels, it also opens eight connections
//     for a moment, and fails if a key that is written on one is missing on another. The address then leads to more
//     than one primary. Ping doesn't check that.
//   - rights: whether the ACL user may use the commands and keys of a lock, and whether those sentinels allow the
//     subscription that announces failovers.
//   - eviction: full memory, and whether locks can be evicted. If the server hides its policy, whether it has evicted keys.
//   - persistence: whether the append-only file is on, and synced to disk. The check also warns if INFO is denied, which
//     hides restarts and evictions from the client.
//   - replicas: whether locks wait for the replicas, whether one is silent or far away, and whether the user has the
//     permissions for that. The check also warns if a primary has replica-read-only off. It doesn't read the settings of
//     the replicas.
//   - pubsub: whether a test message arrives.
//   - round-trip: how long a reply takes. The check warns if replies take more than a thirtieth of the command timeout,
//     or more than 300 ms. It fails if a reply takes so long that the client counts Redis as unavailable. That limit
//     comes from the read timeout or from half of the command timeout; see [timeouts]. With the defaults of Open it is
//     1.5 s, with or without TLS. Redis counts as hung, rather than slow, if it doesn't reply within 2.5 s, or within
//     the read timeout if that is longer.
//
// [timeouts]: https://github.com/holdfast-go/holdfast/blob/main/docs/setup.md#timeouts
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

// warn logs a warning for each setting that is valid, but was probably not meant. It returns them for Diagnose.
func (s *settings) warn(setup *notify.Setup, longDelays []dial.Delay) (checks []checkup.Check) {
	add := func(name checkup.Name, w notify.Warning) {
		setup.Warn(w.Detail, w)
		checks = append(checks, checkup.Check{Name: name, Status: checkup.Warning, Detail: w.Detail, Advice: w.Advice})
	}
	for _, d := range longDelays {
		add(checkup.Connection, longDelayWarning(d))
	}
	if slip.LacksUnit(s.givenLease) {
		add(checkup.Connection, notify.UnitWarning("WithLease", s.givenLease))
	}
	if slip.LacksUnit(s.givenTokenTTL) {
		add(checkup.Connection, notify.UnitWarning("WithTokenTTL", s.givenTokenTTL))
	}
	if d := s.givenReplicaTimeout; 0 < d && d < time.Millisecond {
		add(checkup.Replicas, notify.UnitWarning("the timeout of WithReplicas", d))
	}
	return checks
}

// infoRisks says what can happen if the user may not run INFO. It omits the risks that the options accept.
func (s *settings) infoRisks() string {
	var risks []string
	if s.restarts == restarts.Pauses {
		risks = append(risks, "a restart of Redis can give a lock two holders")
	}
	if !s.ignoresEviction {
		risks = append(risks, "idempotent work can run twice after an eviction")
	}
	return strings.Join(risks, ", and ")
}

func (s *settings) warnOfDeniedInfo(setup *notify.Setup) {
	const message = "this user may not run INFO"
	if risks := s.infoRisks(); risks != "" {
		setup.Warn(message, notify.Warning{Level: slog.LevelWarn, Message: message, Detail: risks, Advice: "grant +info, after any -@dangerous"})
	}
}

func longDelayWarning(d dial.Delay) notify.Warning {
	return notify.Warning{
		Level:   slog.LevelWarn,
		Message: notify.UnitMessage,
		Detail:  fmt.Sprintf("%s is %v", d.Parameter, d.Value),
		Advice:  fmt.Sprintf("if that comes from a URL and was meant in milliseconds, write %s=%.0fms: a number without a unit means seconds", d.Parameter, d.Value.Seconds()),
	}
}
