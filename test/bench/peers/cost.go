package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// The difference between two runs of these lengths leaves out starting the server and loading scripts.
const shortRun, longRun = 200, 1200

//go:embed cost.md.tmpl
var costText string

// costContestants are what the section on costs measures. A lockFunc that returns no unlock function has done it all.
var costContestants = []contestant{
	{Name: "redislock", open: openRedislock(time.Second)},
	{Name: "plain lock", open: openHoldfast},
	{Name: "write lock", open: openLocker(func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Write() })},
	{Name: "read lock", open: openLocker(func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Read() })},
	{Name: "fair lock", open: openLocker(func(c *holdfast.Client, name string) rlock.Locker { return c.FairLock(name) })},
	{Name: "`WithLimit(3).Do`", open: openWith(doWithPermit)},
	{Name: "redis_rate's `Allow`", open: openRedisRate},
	{Name: "a quota's `Allow`", open: openQuota},
	{Name: "redis_rate's `Allow`, a name in use", open: onOneName(openRedisRate)},
	{Name: "a quota's `Allow`, a name in use", open: onOneName(openQuota)},
	{Name: "a limiter's `Allow`, a name in use", open: onOneName(openWith(func(ctx context.Context, c *holdfast.Client, name string) error {
		d, err := c.RateLimiter(name, rlimiter.Default(rlimiter.Overall, perHour, time.Hour)).Allow(ctx, 1)
		if err == nil && !d.Allowed {
			err = errRefused
		}
		return err
	}))},
}

// onOneName makes all calls of a contestant use the same name.
func onOneName(open opener) opener {
	return func(addr string) (lockFunc, io.Closer, error) {
		lock, client, err := open(addr)
		return func(ctx context.Context, _ string) (func(context.Context) error, error) {
			return lock(ctx, "customer:1")
		}, client, err
	}
}

func openLocker(locker func(*holdfast.Client, string) rlock.Locker) opener {
	return openWith(func(ctx context.Context, c *holdfast.Client, name string) error {
		hold, err := locker(c, name).Lock(ctx)
		if err != nil {
			return err
		}
		return hold.Unlock(ctx)
	})
}

func openWith(use func(context.Context, *holdfast.Client, string) error) opener {
	// The long timeout keeps the later deletion of a semaphore's records out of every run, however slow.
	return openUse(use, holdfast.WithCommandTimeout(time.Minute))
}

// cost is what one call costs.
type cost struct {
	Name                      string
	Instructions, Allocations float64
}

// costPage is what the template of the section on costs reads.
type costPage struct {
	page
	Costs []cost
}

// compareCosts measures the contestants that match pattern, and writes the page's section on costs.
func compareCosts(ctx context.Context, pattern, out string) error {
	selects, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	if _, err := exec.LookPath("valgrind"); err != nil {
		return fmt.Errorf("install valgrind, which counts the instructions: %w", err)
	}
	var p costPage
	for _, c := range costContestants {
		if !selects.MatchString(c.Name) {
			continue
		}
		var totals [2]cost
		for i, calls := range []int{shortRun, longRun} {
			if totals[i], p.Server, err = countRun(ctx, c, calls); err != nil {
				return fmt.Errorf("%s: %w", c.Name, err)
			}
		}
		const calls = longRun - shortRun
		p.Costs = append(p.Costs, cost{
			c.Name, (totals[1].Instructions - totals[0].Instructions) / calls, (totals[1].Allocations - totals[0].Allocations) / calls,
		})
	}
	if len(p.Costs) == 0 {
		return fmt.Errorf("%q selects nothing; match rows as in %q", pattern, "plain lock")
	}
	return costSection.publish(out, costText, p)
}

// countRun returns the total cost of a number of calls on a new server, and the server's version.
func countRun(ctx context.Context, c contestant, calls int) (total cost, version string, err error) {
	dir, err := redistest.MakeDir()
	if err != nil {
		return total, "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// Callgrind writes its profile beside this script when the server exits. A rare timer adds few instructions.
	wrapper := filepath.Join(dir, "server")
	script := `#!/bin/sh
exec valgrind -q --tool=callgrind --callgrind-out-file="$0.profile" "${HOLDFAST_REDIS_SERVER:-$(command -v redis-server || command -v valkey-server)}" "$@"
`
	if err := os.WriteFile(wrapper, []byte(script), 0o700); err != nil {
		return total, "", err
	}
	srv, err := redistest.Launch(wrapper, dir, []string{"hz 1"})
	if err != nil {
		return total, "", err
	}
	defer srv.Stop()
	if version, err = serverVersion(ctx, srv.Addr()); err != nil {
		return total, "", err
	}
	if total.Allocations, err = countAllocations(ctx, c, srv.Addr(), calls); err != nil {
		return total, "", err
	}
	admin := redis.NewClient(&redis.Options{Addr: srv.Addr(), MaxRetries: -1, ReadTimeout: time.Minute})
	defer admin.Close()
	if err := admin.ShutdownNoSave(ctx).Err(); err != nil {
		return total, "", err
	}
	total.Instructions, err = readInstructions(ctx, wrapper+".profile")
	return total, version, err
}

// countAllocations makes the calls, each on a new name, and returns the allocations of this process.
func countAllocations(ctx context.Context, c contestant, addr string, calls int) (float64, error) {
	lock, client, err := c.open(addr)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	names := make([]string, calls)
	for i := range names {
		names[i] = "order:" + strconv.Itoa(i)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, name := range names {
		unlock, err := lock(ctx, name)
		if err == nil && unlock != nil {
			err = unlock(ctx)
		}
		if err != nil {
			return 0, err
		}
	}
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs - before.Mallocs), nil
}

var profileTotal = regexp.MustCompile(`(?m)^totals: (\d+)\n`)

// readInstructions waits for the last line of a profile, and returns its total.
func readInstructions(ctx context.Context, path string) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		profile, err := os.ReadFile(path)
		if total := profileTotal.FindSubmatch(profile); total != nil {
			return strconv.ParseFloat(string(total[1]), 64)
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return 0, fmt.Errorf("callgrind wrote no total: %w", errors.Join(err, ctx.Err()))
		}
	}
}
