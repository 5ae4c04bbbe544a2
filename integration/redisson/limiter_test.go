package redisson_test

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// grant is a grant as the server recorded it.
type grant struct {
	// made is the server's time of the grant, and stamp is its score in the sorted set. Redisson writes the time at
	// which it sent the request.
	made, stamp time.Time
	permits     int
	member      string
}

// recorded monitors the server until the returned function is called. That function returns the limiter's grants in
// the order in which they were made. Polling the sorted set would give the stamps, but not the order or the times of
// the grants.
func recorded(t *testing.T, name string) (end func() []grant) {
	t.Helper()
	conn, err := net.Dial("tcp", server.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	_, err = conn.Write([]byte("MONITOR\r\n"))
	require.NoError(t, err)
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, 1<<20)
	require.True(t, lines.Scan())
	require.Equal(t, "+OK", lines.Text())

	last := "the end of " + name
	done := make(chan struct{})
	var seen []grant
	fault := errors.New("the server's record broke off")
	go func() {
		defer close(done)
		for lines.Scan() {
			made, command := monitored(lines.Text())
			switch {
			case len(command) == 2 && command[1] == last:
				fault = nil
				return
			case len(command) >= 3 && strings.EqualFold(command[0], "ZREM") && command[1] == "{"+name+"}:permits":
				// holdfast undoes a grant whose reply is late.
				seen = slices.DeleteFunc(seen, func(g grant) bool { return slices.Contains(command[2:], g.member) })
			case len(command) >= 4 && strings.EqualFold(command[0], "ZADD") && command[1] == "{"+name+"}:permits":
				for pair := range slices.Chunk(command[2:], 2) {
					stamp, err := strconv.ParseInt(pair[0], 10, 64)
					member := pair[len(pair)-1] // a length, an id of that length, the permits in 32 bits
					if err != nil || member == "" || len(member) != 1+int(member[0])+4 {
						fault = fmt.Errorf("malformed grant: %q", command)
						return
					}
					n := binary.LittleEndian.Uint32([]byte(member[len(member)-4:]))
					seen = append(seen, grant{made, time.UnixMilli(stamp), int(n), member})
				}
			}
		}
	}()
	return func() []grant {
		t.Helper()
		require.NoError(t, server.Client(t).Echo(t.Context(), last).Err())
		redistest.Receive(t, done, "the server's record ends")
		require.NoError(t, fault)
		require.NotEmpty(t, seen)
		return seen
	}
}

// monitored reads a line of MONITOR: +1339518083.107412 [0 lua] "ZADD" "key" …
func monitored(line string) (at time.Time, command []string) {
	when, rest, _ := strings.Cut(strings.TrimPrefix(line, "+"), " ")
	sec, micro, _ := strings.Cut(when, ".")
	s, _ := strconv.ParseInt(sec, 10, 64)
	us, _ := strconv.ParseInt(micro, 10, 64)
	_, rest, _ = strings.Cut(rest, "] ")
	for rest != "" {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			break
		}
		word, err := strconv.Unquote(quoted)
		if err != nil {
			break
		}
		command = append(command, word)
		rest = strings.TrimPrefix(rest[len(quoted):], " ")
	}
	return time.Unix(s, us*1000), command
}

func byStamp(g grant) time.Time { return g.stamp }
func byMade(g grant) time.Time  { return g.made }

// most returns the most permits granted in any half-open span.
func most(grants []grant, span time.Duration, at func(grant) time.Time) int {
	sorted := slices.SortedFunc(slices.Values(grants), func(a, b grant) int { return at(a).Compare(at(b)) })
	worst, sum, from := 0, 0, 0
	for _, g := range sorted {
		for from < len(sorted) && at(g).Sub(at(sorted[from])) >= span {
			sum -= sorted[from].permits
			from++
		}
		sum += g.permits
		worst = max(worst, sum)
	}
	return worst
}

// mostInWindow returns the most permits in the window at the time of any grant. The window holds earlier grants whose
// stamps are less than an interval old.
func mostInWindow(grants []grant, per time.Duration) int {
	worst := 0
	for i, g := range grants {
		edge, sum := time.UnixMilli(g.made.UnixMilli()).Add(-per), 0
		for _, before := range grants[:i+1] {
			if before.stamp.After(edge) {
				sum += before.permits
			}
		}
		worst = max(worst, sum)
	}
	return worst
}

// early returns the most by which a stamp precedes its grant.
func early(grants []grant) time.Duration {
	var worst time.Duration
	for _, g := range grants {
		worst = max(worst, g.made.Sub(g.stamp))
	}
	return worst
}

func count(grants []grant) int {
	n := 0
	for _, g := range grants {
		n += g.permits
	}
	return n
}

// The window of a limiter shared by both sides never holds more permits than its rate, as the server recorded them.
// Any span of one interval also keeps to the rate, as far as Redisson's stamps are accurate; see
// TestLimiterStampsOfJava.
func TestLimiterOfBothSides(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		const rate, per, intervals = 20, time.Second, 6
		c, _ := connect(t)
		l, theirs := c.RateLimiter(t.Name()), j.Owner(t, "a").Object("RateLimiter", t.Name())
		require.True(t, redisson.Get[bool](theirs.Call("trySetRate", "OVERALL", rate, per.Milliseconds(), redisson.Millis)))
		config, err := l.Config(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, rate, config.Rate)
		require.Equal(t, rlimiter.Overall, config.Kind)

		// Each call waits until it is granted. A canceled one would be recorded and then undone.
		end := recorded(t, t.Name())
		until := time.Now().Add(intervals * per)
		var mine, javas atomic.Int64
		var wg sync.WaitGroup
		for i, n := range []int64{1, 1, 2, 3} {
			wg.Go(func() {
				for time.Now().Before(until) {
					if err := l.Acquire(t.Context(), n); err != nil {
						t.Errorf("Go wants %d: %v", n, err)
						return
					}
					mine.Add(n)
				}
			})
			o := j.Owner(t, fmt.Sprint("worker", i)).Object("RateLimiter", t.Name())
			wg.Go(func() {
				for time.Now().Before(until) {
					if err := o.Call("acquire", n).Err(); err != nil {
						t.Errorf("Java wants %d: %v", n, err)
						return
					}
					javas.Add(n)
				}
			})
		}
		wg.Wait()
		grants := end()

		first := grants[0].made
		used := 0
		for _, g := range grants {
			if g.made.Sub(first) < intervals*per {
				used += g.permits
			}
		}
		// Stamps are truncated to milliseconds.
		sure := max(per-early(grants), time.Millisecond)
		t.Logf("Go %d, Java %d; %d of %d used; of a rate of %d at most %d in the window, %d in a span by stamps, %d by when they were made; stamps are up to %s early",
			mine.Load(), javas.Load(), used, rate*intervals, rate,
			mostInWindow(grants, per), most(grants, per, byStamp), most(grants, per, byMade), early(grants))
		require.EqualValues(t, mine.Load()+javas.Load(), count(grants), "the record is of all grants and of no others")
		require.LessOrEqual(t, mostInWindow(grants, per), rate)
		require.LessOrEqual(t, most(grants, sure, byStamp), rate, "in %s", sure)
		require.LessOrEqual(t, most(grants, sure, byMade), rate, "in %s", sure)
	})
}

// Redisson stamps a grant with its own time when it sends the request. A delayed request counts as if it had been
// granted then, and leaves the window too early by the delay. A span of one interval can therefore exceed the rate,
// both by grant times and by stamps: grants that had expired by the current time had not expired by the delayed stamp.
// The window itself never exceeds the rate.
func TestLimiterStampsOfJava(t *testing.T) {
	for _, version := range selected(newest, older) {
		t.Run(version, func(t *testing.T) {
			proxy := faultproxy.New(t, server.Addr())
			config := alone(version)
			config.Addrs = []string{proxy.Addr()}
			theirs := redisson.Start(t, home, config).Owner(t, "a")
			c, _ := connect(t)
			l := c.RateLimiter(t.Name())
			require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 2, redistest.Never))

			end := recorded(t, t.Name())
			late := make(chan struct{})
			held := proxy.Add(faultproxy.Rule{
				Match: func(cmd []string) bool { return slices.Contains(cmd, "{"+t.Name()+"}:permits") },
				Do:    faultproxy.HoldRequest(late),
			})
			got := theirs.Object("RateLimiter", t.Name()).Call("tryAcquire")
			redistest.Receive(t, held.Done(), "Java sends its request")
			sent := time.Now().UnixMilli()
			redistest.Eventually(t, func() bool { return time.Now().UnixMilli() > sent }, "the next grant is newer")
			require.NoError(t, l.Acquire(t.Context(), 1))
			close(late)
			require.True(t, redisson.Get[bool](got), "one is left")
			grants := end()

			require.Len(t, grants, 2)
			require.True(t, grants[1].stamp.Before(grants[0].stamp), "Java's later grant has the earlier stamp: %v", grants)
		})
	}
}

// Redisson 3.52.0 counts released permits as free but leaves their grant in the window, so they are freed again when it
// expires. Later versions and holdfast remove the grant, so the permits kept in an interval never exceed the rate.
func TestLimiterRelease(t *testing.T) {
	const rate = 5
	c, _ := connect(t)
	rdb := server.Client(t)
	requireFree := func(t *testing.T, grants int) {
		t.Helper()
		window, err := rdb.ZRange(t.Context(), "{"+t.Name()+"}:permits", 0, -1).Result()
		require.NoError(t, err)
		require.Len(t, window, grants, "README.md says otherwise")
		require.Equal(t, strconv.Itoa(rate), rdb.Get(t.Context(), "{"+t.Name()+"}:value").Val())
	}
	recentVersions(t, func(t *testing.T, j *redisson.JVM) {
		l := j.Owner(t, "a").Object("RateLimiter", t.Name())
		require.True(t, redisson.Get[bool](l.Call("trySetRate", "OVERALL", rate, redisson.D(redistest.Never))))
		l.Call("acquire", rate).OK()
		l.Call("release", rate).OK()
		if j == shared(t, newest) {
			requireFree(t, 0)
		} else {
			requireFree(t, 1)
		}
	})
	t.Run("holdfast", func(t *testing.T) {
		l := c.RateLimiter(t.Name())
		require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, rate, redistest.Never))
		require.NoError(t, l.Acquire(t.Context(), rate))
		require.NoError(t, l.Release(t.Context(), rate))
		requireFree(t, 0)
	})
}

// The newest Redisson and holdfast both release the oldest grants. Each can split a grant of the other, and both
// then count the same number of free permits.
func TestLimiterReleaseOfBothSides(t *testing.T) {
	const rate = 10
	c, _ := connect(t)
	rdb, name := server.Client(t), t.Name()+c.ID()
	mine, javas := c.RateLimiter(name), shared(t, newest).Owner(t, "a").Object("RateLimiter", name)
	window := func() (permits []int) {
		t.Helper()
		members, err := rdb.ZRange(t.Context(), "{"+name+"}:permits", 0, -1).Result()
		require.NoError(t, err)
		free := int64(rate)
		for _, member := range members {
			n := binary.LittleEndian.Uint32([]byte(member[len(member)-4:]))
			permits, free = append(permits, int(n)), free-int64(n)
		}
		require.Equal(t, free, redisson.Get[int64](javas.Call("availablePermits")))
		available, err := mine.Available(t.Context())
		require.NoError(t, err)
		require.Equal(t, free, available)
		return permits
	}
	require.NoError(t, mine.SetRate(t.Context(), rlimiter.Overall, rate, time.Hour))
	require.NoError(t, mine.TryAcquire(t.Context(), 4))
	granted := time.Now().UnixMilli()
	redistest.Eventually(t, func() bool { return time.Now().UnixMilli() > granted }, "the next grant is newer")
	require.True(t, redisson.Get[bool](javas.Call("tryAcquire", 6)))
	require.Equal(t, []int{4, 6}, window())

	javas.Call("release", 3).OK()
	require.Equal(t, []int{1, 6}, window())
	require.NoError(t, mine.Release(t.Context(), 2))
	require.Equal(t, []int{5}, window())
}
