package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// jobEnv is the environment variable that makes this program run one job and print its figures.
const jobEnv = "HOLDFAST_PEERS_JOB"

// job is what one process does: one contestant, one workload.
type job struct {
	Workload, Contestant int // which of workloads, and of its contestants
	Addr                 string
	Time                 time.Duration
	Profile              string // the file for a CPU profile, or empty
}

// run runs the job in a new process.
func (j job) run(ctx context.Context) (figures, error) { return inChild[figures](ctx, jobEnv, j) }

func (j job) do() (figures, error) {
	ctx, cancel := context.WithTimeout(context.Background(), j.Time+time.Minute)
	defer cancel()
	server := redis.NewClient(&redis.Options{Addr: j.Addr})
	defer server.Close()
	if err := errors.Join(server.FlushAll(ctx).Err(), server.ScriptFlush(ctx).Err()); err != nil {
		return nil, err
	}
	w := workloads[j.Workload]
	c := w.contestants[j.Contestant]
	open := c.open
	if w.isFree && c.openWhole != nil {
		open = c.openWhole
	}
	locks := make([]lockFunc, w.clients)
	for i := range locks {
		lock, client, err := open(j.Addr)
		if err != nil {
			return nil, err
		}
		defer client.Close()
		locks[i] = lock
	}
	if _, err := w.run(ctx, w, locks, "warm-up", j.Time/3); err != nil { // connects and loads scripts
		return nil, fmt.Errorf("warm-up: %w", err)
	}
	if err := server.ConfigResetStat(ctx).Err(); err != nil {
		return nil, err
	}
	before, err := cpuUsed(ctx, server)
	if err != nil {
		return nil, err
	}
	addAllocations(before)
	f, err := profiled(j.Profile, func() (figures, error) { return w.run(ctx, w, locks, "peers", j.Time) })
	if err != nil {
		return nil, err
	}
	if f[acquisitions] == 0 {
		return nil, errors.New("nobody got the lock: give it more time")
	}
	after, err := cpuUsed(ctx, server)
	if err != nil {
		return nil, err
	}
	addAllocations(after)
	for what := range after {
		f[what] = (after[what] - before[what]) / f[acquisitions]
	}
	sent, err := commandsSent(ctx, server, c.sends)
	f[commands] = sent / f[acquisitions]
	return f, err
}

// cpuUsed returns the microseconds of CPU time that this process and the servers have used so far.
func cpuUsed(ctx context.Context, servers ...*redis.Client) (figures, error) {
	var seconds float64
	for _, server := range servers {
		u, err := readUsage(ctx, server, "")
		if err != nil {
			return nil, err
		}
		seconds += u.cpu
	}
	var own syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &own)
	return figures{clientCPU: float64(own.Utime.Nano()+own.Stime.Nano()) / 1e3, redisCPU: seconds * 1e6}, err
}

// addAllocations adds what this process has allocated so far.
func addAllocations(f figures) {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	f[allocations], f[allocated] = float64(stats.Mallocs), float64(stats.TotalAlloc)
}

// commandsSent returns how many commands clients have sent: scripts, subscriptions and the named command. The
// server's statistics also include the commands that scripts call.
func commandsSent(ctx context.Context, server *redis.Client, more string) (float64, error) {
	info, err := server.InfoMap(ctx, "commandstats").Result()
	if err != nil {
		return 0, err
	}
	return countCalls(info, "eval", "evalsha", "subscribe", "unsubscribe", "ping", more)
}

// countCalls returns how often the named commands have run, according to a reply to INFO.
func countCalls(info map[string]map[string]string, names ...string) (sum float64, err error) {
	for _, name := range names {
		if text, ok := info["Commandstats"]["cmdstat_"+name]; ok {
			var calls float64
			if _, err := fmt.Sscanf(text, "calls=%g,", &calls); err != nil {
				return 0, fmt.Errorf("read the statistics of %s: %w", name, err)
			}
			sum += calls
		}
	}
	return sum, nil
}
