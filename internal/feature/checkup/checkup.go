// Package checkup finds out whether a client's locks will work, and what to do if they won't. It implements
// Client.Ping and Client.Diagnose.
//
// The checks don't predict what a server allows. They send what a lock sends, through the client's own runner, on
// one probe key per primary. HELLO, INFO and CLUSTER SLOTS add what a probe can't show. They are optional, because
// ACLs, proxies and managed services often refuse them. Only checkSplit sends commands on connections of its own.
package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// concurrency is how many primaries are checked at a time.
const concurrency = 32

// Checker checks one client.
type Checker struct {
	svc       *core.Services
	transport *transport.Transport
	sentinels *transport.Sentinels
	warnings  []Check
	infoRisks string
}

// New returns the checker of a client. Diagnose adds the warnings, which are about the client's settings, to its results.
// infoRisks says what can happen if the user may not run INFO. It is empty if the client's options accept that.
func New(s *core.Services, t *transport.Transport, sentinels *transport.Sentinels, warnings []Check, infoRisks string) *Checker {
	return &Checker{svc: s, transport: t, sentinels: sentinels, warnings: warnings, infoRisks: infoRisks}
}

// checkup is one run of the checks.
type checkup struct {
	*Checker
	// thorough is false for Ping, which stops at a primary's first failure and omits the checks that only advise.
	thorough bool
	// slowReply is how long a reply takes. It is 0 until the server has replied.
	slowReply time.Duration
}

// query is core.Query for read-only commands that the checks send through go-redis themselves.
func query[T any](ctx context.Context, c checkup, run func(context.Context) (T, error)) (T, error) {
	return core.QueryWithin(ctx, c.svc, c.timeout(), func(ctx context.Context) (val T, err error) {
		err = c.transport.ReadWith(ctx, func() (err error) {
			val, err = run(ctx)
			return err
		})
		return val, err
	})
}

// Ping returns the error of the first check that fails. If none fails, it joins the errors of the warnings, so an
// error that matches ErrEvicts or ErrNoPubSub never hides a failure.
func (c *Checker) Ping(ctx context.Context) error {
	checks, err := checkup{Checker: c}.run(ctx)
	if err != nil {
		return err
	}
	var warnings []error
	for _, check := range merge(checks) {
		if check.Status == Failed && errs.MentionsTimeout(check.Err) {
			return fmt.Errorf("%w; it may also be slow, which Diagnose and holdfast doctor measure", check.Err)
		}
		if check.Status == Failed {
			return check.Err
		}
		warnings = append(warnings, check.Err)
	}
	return errors.Join(warnings...)
}

// Diagnose returns the results of all checks. It returns an error only if they couldn't be completed.
func (c *Checker) Diagnose(ctx context.Context) ([]Check, error) {
	checks, err := checkup{Checker: c, thorough: true}.runAllowingForSlowServer(ctx)
	if err != nil {
		return nil, err
	}
	checks = merge(checks)
	for _, warning := range c.warnings {
		checks[slices.Index(names, warning.Name)].addWarning(warning)
	}
	return checks, nil
}

// run returns the results of all primaries, unmerged.
func (c checkup) run(ctx context.Context) ([]Check, error) {
	probes, err := c.probeKeys(ctx)
	if err != nil {
		return nil, err
	}
	found := make([][]Check, len(probes))
	task.Each(len(probes), concurrency, func(i int) error {
		found[i] = c.checkPrimary(ctx, probes[i])
		if addr := c.svc.Runner.Server(probes[i]).NodeAddr(); addr != "" {
			for j := range found[i] {
				found[i][j].locate(addr)
			}
		}
		return nil
	})
	all := slices.Concat(found...)
	if c.thorough {
		all = append(all, c.checkSentinels(ctx, probes[0])...)
	}
	if ctx.Err() != nil || task.IsClosed(c.svc.Tasks.Done()) {
		return nil, c.interrupted(ctx, all)
	}
	for _, check := range all {
		if errors.Is(check.Err, errs.ErrClosed) { // the go-redis client was closed
			return nil, check.Err
		}
	}
	return all, nil
}

// interrupted returns the error of a run whose context ended or whose client was closed. It prefers a failure,
// which has the same cause and also tells what the last attempt ran into.
func (c checkup) interrupted(ctx context.Context, found []Check) error {
	for _, check := range found {
		if check.Status == Failed && (errors.Is(check.Err, ctx.Err()) || errors.Is(check.Err, errs.ErrClosed)) {
			return check.Err
		}
	}
	return c.svc.Runner.CanceledError(ctx, nil)
}

// checkPrimary runs the checks on the primary that serves key. It omits those that an earlier failure prevents.
func (c checkup) checkPrimary(ctx context.Context, key string) (found []Check) {
	lockErr := c.tryLock(ctx, key)
	if lockErr != nil {
		failure := c.blame(lockErr)
		found = append(found, failure)
		if !c.thorough || failure.Name == Connection || failure.Name == TLS {
			return found
		}
	}
	c.slowReply = max(c.slowReply, c.svc.Runner.RoundTrip()) // the server has just replied
	node, options, err := c.primary(ctx, key)
	if err != nil {
		return append(found, blame(err))
	}
	srv := c.describe(ctx, node)
	found = append(found, srv.checkVersion(), c.checkTopology(ctx, srv), srv.checkEviction())
	// A replica that doesn't acknowledge is the only failure that comes after every command was accepted.
	if lockErr == nil || errors.Is(lockErr, errs.ErrNotReplicated) {
		found = append(found, c.checkAcrossConnections(ctx, key, options))
		if c.thorough {
			found = append(found, c.checkQueue(ctx, key), c.checkRoundTrip(ctx, key))
		}
	}
	if c.thorough {
		found = append(found, passed(Connection, "Redis replies"), c.withStallAdvice(checkTLS(options)), c.checkPersistence(ctx, node, srv))
		if lockErr == nil {
			found = append(found, c.withReadOnlySetting(ctx, node, c.checkReplicas(ctx, node, key, srv)))
		}
	}
	return found
}

// checkAcrossConnections checks pub/sub, unless the connections reach different primaries. A message would then be lost through
// no fault of pub/sub. Ping doesn't look for that, because it would open several connections at each probe.
func (c checkup) checkAcrossConnections(ctx context.Context, key string, options *redis.Options) Check {
	if c.thorough {
		if failure, isSplit := c.checkSplit(ctx, key, options); isSplit {
			return failure
		}
	}
	return c.checkPubSub(ctx, key)
}
