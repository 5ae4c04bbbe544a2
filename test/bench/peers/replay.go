package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/integration/redisson"
)

const (
	replayWindow = 8 * time.Second
	// replaysOnPage selects the rows of docs/benchmarks.md.
	replaysOnPage = `^(lease-\d+|writes-(60|3)|semaphore|replica-\w+)/(holdfast|Redisson)|^lease-\d+/plain`
)

// planReplays returns the jobs that match run. A zero window means the default.
func planReplays(run string, window time.Duration) ([]replayJob, error) {
	selects, err := regexp.Compile(run)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	var jobs []replayJob
	for i, m := range mixes {
		players := []player{holdfastPlayer, redissonPlayer}
		if m.kind == redisson.Lock && m.topology == oneServer {
			players = append(players, ownerPlayer)
		}
		if m.withPlain {
			players = append(players, plainPlayer)
		}
		for _, p := range players {
			j := replayJob{Mix: i, Player: p, Window: cmp.Or(window, replayWindow)}
			if selects.MatchString(j.id()) {
				jobs = append(jobs, j)
			}
		}
	}
	if len(jobs) == 0 {
		return nil, fmt.Errorf("%q selects nothing; match rows as in %q or %q", run, "lease-170/holdfast", "writes-60/Redisson")
	}
	return jobs, nil
}

// compareReplays runs the jobs and writes the page's section on Redisson. If out is empty, it prints the table instead.
func compareReplays(ctx context.Context, jobs []replayJob, out string) error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // this process only relays; see compareNames
	p := replayPage{Redisson: redisson.Newest}
	for _, on := range []topology{oneServer, withReplica} {
		own := slices.DeleteFunc(slices.Clone(jobs), func(j replayJob) bool { return mixes[j.Mix].topology != on })
		if len(own) == 0 {
			continue
		}
		var d deployment
		err := d.start(ctx, scenario{delay: linkDelay, topology: on})
		if err == nil {
			err = p.measure(ctx, own, &d)
		}
		if err := errors.Join(err, d.Close()); err != nil {
			return err
		}
	}
	return replaySection.publish(out, replayText, p)
}

// measure runs the jobs one after another, and adds their rows.
func (p *replayPage) measure(ctx context.Context, jobs []replayJob, d *deployment) (err error) {
	serverAddr, relayAddr := d.primaries[0].Addr(), d.relays[0].addr()
	if p.Server, err = serverVersion(ctx, serverAddr); err != nil {
		return err
	}
	if p.RoundTrip, err = roundTrip(ctx, relayAddr); err != nil {
		return err
	}
	var jvm *redisson.JVM
	if slices.ContainsFunc(jobs, func(j replayJob) bool { return j.Player == redissonPlayer }) {
		if jvm, err = startRedisson(ctx, d, mixes[jobs[0].Mix].topology); err != nil {
			return err
		}
		defer jvm.Kill()
	}
	server := redis.NewClient(&redis.Options{Addr: serverAddr})
	defer server.Close()
	for _, j := range jobs {
		j.URL = "redis://" + relayAddr
		r, err := p.Control.undisturbed(j.id(), func() (replayRow, error) { return measureReplay(ctx, j, server, jvm) })
		if err != nil {
			return err
		}
		if mixes[j.Mix].topology == withReplica {
			p.ReplicaRuns = append(p.ReplicaRuns, r)
		} else {
			p.Runs = append(p.Runs, r)
		}
	}
	return nil
}

// measureReplay empties the server and runs one job.
func measureReplay(ctx context.Context, j replayJob, server *redis.Client, jvm *redisson.JVM) (replayRow, error) {
	if err := server.FlushAll(ctx).Err(); err != nil {
		return replayRow{}, err
	}
	before, err := cpuUsed(ctx, server)
	if err != nil {
		return replayRow{}, err
	}
	outcomes, err := j.play(ctx, jvm)
	if err != nil {
		return replayRow{}, err
	}
	after, err := cpuUsed(ctx, server)
	if err != nil {
		return replayRow{}, err
	}
	return newReplayRow(j, outcomes, after[redisCPU]-before[redisCPU]), nil
}
