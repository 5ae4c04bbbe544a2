//go:build verify

package redisson_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// soakEnv is how long the mixed soak lasts: 10 s by default.
	soakEnv = "HOLDFAST_REDISSON_SOAK"
	// soakerEnv makes this binary a Go process of the soak. It has the address, the base of the names, and the end.
	soakerEnv = "HOLDFAST_REDISSON_SOAKER"

	permits  = 3
	soakRate = 50
	workers  = 4 // per process and primitive
	// processes are two JVMs and two of Go.
	processes = 4

	// soakLease is the lease of holds that a JVM renews. soakLong is how long some of them last, unless the soak is
	// short. Without renewal, others would acquire meanwhile.
	soakLease = 10 * time.Second
	soakLong  = soakLease + 2*time.Second
	// oneIn is the number of holds for each long one.
	oneIn = 400
	// javaCallTimeout is the timeout of a Java call. It exceeds the longest wait.
	javaCallTimeout = time.Minute
)

// guard is a register that holders enter and leave. It counts them, and rejects one too many or a token that does not
// increase.
var guard = redis.NewScript(`
	local n = tonumber(redis.call('HGET', KEYS[1], ARGV[1]) or '0')
	if ARGV[2] == 'leave' then
	  redis.call('HINCRBY', KEYS[1], ARGV[1], -1)
	  return 1
	end
	local others = tonumber(redis.call('HGET', KEYS[1], ARGV[3]) or '0')
	if n >= tonumber(ARGV[4]) or others > 0 then return 0 end
	if ARGV[5] ~= '0' then
	  if tonumber(redis.call('HGET', KEYS[1], 'token') or '0') >= tonumber(ARGV[5]) then return -1 end
	  redis.call('HSET', KEYS[1], 'token', ARGV[5])
	end
	redis.call('HINCRBY', KEYS[1], ARGV[1], 1)
	redis.call('HINCRBY', KEYS[1], 'total', 1)
	return 1`)

// room describes the holders that a primitive admits.
type room struct {
	as, against string // readers and writers exclude each other
	max         int
}

var (
	alone1 = room{"in", "", 1}
	reads  = room{"readers", "writers", 1 << 20}
	writes = room{"writers", "readers", 1}
	threes = room{"in", "", permits}
)

// tally is one side's counts by kind, and its violations.
type tally struct {
	Kinds      map[string]did
	Violations []string
}

// did counts the outcomes for one kind: granted, busy, and releases with an unknown outcome. Long counts holds that
// outlasted a lease.
type did struct{ Granted, Refused, Unknown, Long int }

func (t *tally) add(o tally) {
	for kind, d := range o.Kinds {
		t.count(kind, d)
	}
	t.Violations = append(t.Violations, o.Violations...)
}

func (t *tally) count(kind string, d did) {
	if t.Kinds == nil {
		t.Kinds = make(map[string]did)
	}
	sum := t.Kinds[kind]
	t.Kinds[kind] = did{sum.Granted + d.Granted, sum.Refused + d.Refused, sum.Unknown + d.Unknown, sum.Long + d.Long}
}

// unknown is the error of a release without a reply, which may still have run. Both sides time out on a busy machine.
type unknown struct{ error }

// soaker is one worker.
type soaker struct {
	tally

	rdb  *redis.Client
	kind string
	long bool // some holds are long
}

func (t *soaker) violation(format string, args ...any) {
	t.Violations = append(t.Violations, t.kind+": "+fmt.Sprintf(format, args...))
}

// visit enters and leaves the register of a name. A hold that is renewed may take long.
func (t *soaker) visit(name string, r room, token int64, renewed bool) {
	t.count(t.kind, did{Granted: 1})
	key := "guard:" + name
	in, err := guard.Run(context.Background(), t.rdb, []string{key}, r.as, "enter", r.against, r.max, token).Int()
	if err != nil || in != 1 {
		t.violation("%s as %s, token %d: %d %v", name, r.as, token, in, err)
		return
	}
	if renewed && t.long && rand.N(oneIn) == 0 {
		t.count(t.kind, did{Long: 1})
		time.Sleep(soakLong)
	}
	time.Sleep(rand.N(3 * time.Millisecond))
	if err := guard.Run(context.Background(), t.rdb, []string{key}, r.as, "leave", r.against, r.max, 0).Err(); err != nil {
		t.violation("%v", err)
	}
}

// gate has a latch for each round. Nobody may pass until every process has counted down.
func (t *soaker) gate(round *int, until time.Time, set, countDown func(name string) error, await func(name string) (bool, error)) error {
	name := fmt.Sprint("latch-", *round)
	counted := "guard:" + name
	if err := set(name); err != nil {
		return err
	}
	if err := t.rdb.Incr(context.Background(), counted).Err(); err != nil {
		return err
	}
	if err := countDown(name); err != nil {
		return err
	}
	*round++
	for time.Now().Before(until) {
		open, err := await(name)
		if err != nil {
			return err
		}
		n, err := t.rdb.Get(context.Background(), counted).Int()
		if err != nil {
			return err
		}
		if open {
			t.count(t.kind, did{Granted: 1})
			if n != processes {
				t.violation("round %d is open after %d of %d", *round, n, processes)
			}
			return nil
		}
		t.count(t.kind, did{Refused: 1})
	}
	return nil
}

// workersOf returns the number of workers per process. Java readers don't yield to writers, so more readers with
// shorter pauses would starve the writers.
func workersOf(kind string) int {
	if kind == "ReadLock" {
		return 1
	}
	return workers
}

// crew runs workers and adds up what they did.
type crew struct {
	rdb   *redis.Client
	until time.Time
	long  bool
	wg    sync.WaitGroup
	mu    sync.Mutex
	all   tally
}

// run runs one worker until the deadline or a violation.
func (c *crew) run(kind string, once func(t *soaker) error) {
	c.wg.Go(func() {
		t := soaker{rdb: c.rdb, kind: kind, long: c.long}
		for time.Now().Before(c.until) && len(t.Violations) == 0 {
			if kind == "ReadLock" {
				time.Sleep(rand.N(60 * time.Millisecond))
			}
			err := once(&t)
			var lost unknown
			var java *redisson.Exception
			switch {
			case err == nil:
			case errors.As(err, &lost):
				t.count(kind, did{Unknown: 1})
			case errors.Is(err, holdfast.ErrNotAcquired),
				// A wait that was too short for this machine.
				errors.Is(err, holdfast.ErrUnavailable),
				// It couldn't subscribe or got no reply, so it holds nothing or lets the hold expire.
				errors.As(err, &java) && java.Class == "RedisTimeoutException":
				t.count(kind, did{Refused: 1})
			default:
				t.violation("%v", err)
			}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.all.add(t.tally)
	})
}

func (c *crew) wait() tally {
	c.wg.Wait()
	return c.all
}

// releaseResult classifies the result of a release.
func releaseResult(err error) error {
	if errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrUncertain) {
		return unknown{err}
	}
	return err
}

// goWork uses every primitive until the deadline.
func goWork(rdb *redis.Client, c *holdfast.Client, base string, until time.Time) tally {
	crew := crew{rdb: rdb, until: until}
	ctx := context.Background()
	run := func(kind string, once func(t *soaker) error) {
		for range workersOf(kind) {
			crew.run(kind, once)
		}
	}
	locked := func(kind string, l holdfast.Locker, name string, r room, again bool) {
		run(kind, func(t *soaker) error {
			h, err := l.TryLock(ctx, holdfast.Wait(rand.N(2*time.Second)))
			if err != nil {
				return err
			}
			if again && rand.N(4) == 0 { // re-enter; the lock stays held until the last unlock
				inner, err := l.TryLock(h.Context())
				if err != nil {
					return fmt.Errorf("re-entry: %s", err) //nolint:errorlint // busy is a violation here
				}
				if err := releaseResult(inner.Unlock(ctx)); err != nil {
					return err
				}
			}
			t.visit(name, r, h.Token(), false)
			return releaseResult(h.Unlock(ctx))
		})
	}
	locked("Lock", c.Lock(base+"lock"), "lock", alone1, true)
	locked("FairLock", c.FairLock(base+"fair"), "fair", alone1, true)
	locked("FencedLock", c.FencedLock(base+"fenced"), "fenced", alone1, false)
	locked("ReadLock", c.RWLock(base+"rw").Read(), "rw", reads, false)
	locked("WriteLock", c.RWLock(base+"rw").Write(), "rw", writes, true)
	locked("MultiLock", c.MultiLock(c.Lock(base+"m2"), c.Lock(base+"m1")), "multi", alone1, false)
	run("semaphore", func(t *soaker) error {
		s := c.Semaphore(base + "semaphore")
		if err := s.TryAcquire(ctx, 1, holdfast.Wait(time.Second)); err != nil {
			return err
		}
		t.visit("semaphore", threes, 0, false)
		return releaseResult(s.Release(ctx, 1))
	})
	run("permits", func(t *soaker) error {
		p, err := c.ExpirableSemaphore(base+"permits").TryAcquire(ctx, holdfast.Wait(time.Second))
		if err != nil {
			return err
		}
		t.visit("permits", threes, 0, false)
		return releaseResult(p.Release(ctx))
	})
	run("limiter", func(t *soaker) error {
		err := c.RateLimiter(base+"limiter").TryAcquire(ctx, 1, holdfast.Wait(time.Second))
		if err == nil {
			t.count(t.kind, did{Granted: 1})
			err = rdb.Incr(ctx, "guard:limiter").Err()
		}
		return err
	})
	round := 0
	crew.run("latch", func(t *soaker) error {
		return t.gate(&round, until,
			func(name string) error {
				_, err := c.Latch(base+name).TrySetCount(ctx, processes)
				return err
			},
			func(name string) error { return releaseResult(c.Latch(base + name).CountDown(ctx)) },
			func(name string) (bool, error) {
				err := c.Latch(base+name).TryAwait(ctx, holdfast.Wait(time.Second))
				if errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, holdfast.ErrUnavailable) {
					return false, nil
				}
				return err == nil, err
			})
	})
	return crew.wait()
}

// ended waits for the end of a Java call, and returns what it returned.
func ended(f *redisson.Future) (string, error) {
	select {
	case <-f.Done():
		return string(f.Answer()), f.Err()
	case <-time.After(javaCallTimeout):
		return "", errors.New("a Java call hangs")
	}
}

// got reports whether a call that returns a boolean or an ID succeeded.
func (t *soaker) got(f *redisson.Future) (string, bool, error) {
	text, err := ended(f)
	if err != nil {
		return "", false, err
	}
	granted := text != "false" && text != "null"
	if !granted {
		t.count(t.kind, did{Refused: 1})
	}
	return text, granted, nil
}

// javaReleaseResult classifies the result of a Java release.
func javaReleaseResult(f *redisson.Future) error {
	_, err := ended(f)
	var e *redisson.Exception
	if errors.As(err, &e) && e.Class == "RedisTimeoutException" {
		return unknown{err}
	}
	return err
}

// javaWork is like goWork for one JVM.
func javaWork(t *testing.T, rdb *redis.Client, j *redisson.JVM, base string, until time.Time) tally {
	crew := crew{rdb: rdb, until: until, long: time.Until(until) > 4*soakLong}
	run := func(kind string, once func(o *redisson.Owner, t *soaker) error) {
		for i := range workersOf(kind) {
			o := j.Owner(t, kind+strconv.Itoa(i))
			crew.run(kind, func(t *soaker) error { return once(o, t) })
		}
	}
	locked := func(kind, name string, r room, again bool) {
		run(kind, func(o *redisson.Owner, t *soaker) error {
			l := o.Object(kind, base+name)
			if kind == "MultiLock" {
				l = o.MultiLock(base+"m1", base+"m2")
			}
			wait := rand.N(2000)
			renewed := rand.N(2) == 0 // without a lease of its own
			if kind == "MultiLock" && !renewed {
				// Until Redisson has all members, their lease is twice the wait. After a short wait it may return true for
				// members that have expired.
				wait = 10000
			}
			var token int64
			switch {
			case kind == "FencedLock":
				renewed = false
				text, granted, err := t.got(l.Call("tryLockAndGetToken", wait, 20000, redisson.Millis))
				if !granted {
					return err
				}
				if token, err = strconv.ParseInt(text, 10, 64); err != nil {
					return err
				}
			case renewed:
				if _, granted, err := t.got(l.Call("tryLock", wait, redisson.Millis)); !granted {
					return err
				}
			default:
				if _, granted, err := t.got(l.Call("tryLock", wait, 20000, redisson.Millis)); !granted {
					return err
				}
			}
			// A re-entry of a hold with a lease would leave the watchdog's lease without it.
			if again && renewed && rand.N(4) == 0 {
				text, err := ended(l.Call("tryLock"))
				if err == nil && text != "true" {
					err = errors.New("re-entry is refused")
				}
				if err == nil {
					err = javaReleaseResult(l.Call("unlock"))
				}
				if err != nil {
					return err
				}
			}
			t.visit(name, r, token, renewed)
			return javaReleaseResult(l.Call("unlock"))
		})
	}
	locked("Lock", "lock", alone1, true)
	locked("FairLock", "fair", alone1, true)
	locked("FencedLock", "fenced", alone1, false)
	locked("ReadLock", "rw", reads, false)
	locked("WriteLock", "rw", writes, true)
	locked("MultiLock", "multi", alone1, false)
	run("semaphore", func(o *redisson.Owner, t *soaker) error {
		s := o.Object("Semaphore", base+"semaphore")
		_, granted, err := t.got(s.Call("tryAcquire", 1, 1000, redisson.Millis))
		var e *redisson.Exception
		if errors.As(err, &e) && e.Class == "RedisTimeoutException" {
			return unknown{err} // a plain permit may have leaked
		}
		if !granted {
			return err
		}
		t.visit("semaphore", threes, 0, false)
		return javaReleaseResult(s.Call("release"))
	})
	run("permits", func(o *redisson.Owner, t *soaker) error {
		s := o.Object("PermitExpirableSemaphore", base+"permits")
		text, granted, err := t.got(s.Call("tryAcquire", 1000, 20000, redisson.Millis))
		if !granted {
			return err
		}
		var id string
		if err := json.Unmarshal([]byte(text), &id); err != nil {
			return err
		}
		t.visit("permits", threes, 0, false)
		return javaReleaseResult(s.Call("release", id))
	})
	run("limiter", func(o *redisson.Owner, t *soaker) error {
		_, granted, err := t.got(o.Object("RateLimiter", base+"limiter").Call("tryAcquire", redisson.D(time.Second)))
		if granted {
			t.count(t.kind, did{Granted: 1})
			err = rdb.Incr(context.Background(), "guard:limiter").Err()
		}
		return err
	})
	round := 0
	o := j.Owner(t, "latch")
	crew.run("latch", func(t *soaker) error {
		latch := func(name string) *redisson.Object { return o.Object("CountDownLatch", base+name) }
		return t.gate(&round, until,
			func(name string) error {
				_, err := ended(latch(name).Call("trySetCount", processes))
				return err
			},
			func(name string) error { return javaReleaseResult(latch(name).Call("countDown")) },
			func(name string) (bool, error) {
				text, err := ended(latch(name).Call("await", 1000, redisson.Millis))
				return text == "true", err
			})
	})
	return crew.wait()
}

func init() {
	if spec := os.Getenv(soakerEnv); spec != "" {
		exitWith(soakAsChild(spec))
	}
}

// soakAsChild is a Go process of the soak.
func soakAsChild(spec string) error {
	var addr, base, until string
	if _, err := fmt.Sscan(spec, &addr, &base, &until); err != nil {
		return err
	}
	end, err := time.Parse(time.RFC3339Nano, until)
	if err != nil {
		return err
	}
	rdb := redis.NewClient(&redis.Options{Addr: addr, PoolSize: 64})
	defer rdb.Close()
	c, err := holdfast.New(rdb)
	if err != nil {
		return err
	}
	did := goWork(rdb, c, base, end)
	return errors.Join(json.NewEncoder(os.Stdout).Encode(did), c.Close())
}

// Two JVMs and two Go processes use all primitives on the same names. Each holder enters a register that admits only
// what the primitive allows.
func TestSoak(t *testing.T) {
	lasts := 10 * time.Second
	if s := os.Getenv(soakEnv); s != "" {
		var err error
		lasts, err = time.ParseDuration(s)
		require.NoError(t, err)
	}
	own := redistest.Start(t)
	rdb := own.Client(t, func(o *redis.Options) { o.PoolSize = 64 })
	c, err := holdfast.New(rdb)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	const base = "soak-"
	_, err = c.Semaphore(base+"semaphore").TrySetPermits(t.Context(), permits)
	require.NoError(t, err)
	_, err = c.ExpirableSemaphore(base+"permits").TrySetPermits(t.Context(), permits)
	require.NoError(t, err)
	_, err = c.RateLimiter(base+"limiter").TrySetRate(t.Context(), 0, soakRate, time.Second)
	require.NoError(t, err)
	var jvms []*redisson.JVM
	for _, v := range []string{newest, selected(older)[0]} {
		jvms = append(jvms, redisson.Start(t, home, redisson.Config{Version: v, Watchdog: soakLease, Addrs: []string{own.Addr()}}))
	}

	began := time.Now()
	until := began.Add(lasts)
	tallies := make([]tally, 2*len(jvms))
	var wg sync.WaitGroup
	for i, j := range jvms {
		wg.Go(func() { tallies[i] = javaWork(t, rdb, j, base, until) })
		wg.Go(func() {
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), soakerEnv+"="+own.Addr()+" "+base+" "+until.Format(time.RFC3339Nano))
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			if err == nil {
				err = json.Unmarshal(out, &tallies[len(jvms)+i])
			}
			if err != nil {
				t.Errorf("a Go process: %v", err)
			}
		})
	}
	over := make(chan struct{})
	go func() {
		wg.Wait()
		close(over)
	}()
	select {
	case <-over:
	case <-time.After(lasts + 2*javaCallTimeout):
		require.Fail(t, "a worker is still running after the deadline")
	}
	sides := map[string]*tally{"Java": {}, "Go": {}}
	kinds := make(map[string]bool)
	for i, did := range tallies {
		who := []string{jvms[0].Version(), jvms[1].Version(), "Go", "Go"}[i]
		sides[[]string{"Java", "Java", "Go", "Go"}[i]].add(did)
		for kind, n := range did.Kinds {
			t.Logf("%-7s %-10s granted %6d, refused %5d, unknown %d; %d lasted longer than a lease", who, kind, n.Granted, n.Refused, n.Unknown, n.Long)
			kinds[kind] = true
		}
		require.Empty(t, did.Violations)
	}
	require.Len(t, kinds, 10)
	for kind := range kinds {
		for side, did := range sides {
			require.Positive(t, did.Kinds[kind].Granted, "%s never acquired: %s", side, kind)
		}
	}
	free, err := c.Semaphore(base + "semaphore").Available(t.Context())
	require.NoError(t, err)
	if lost := sides["Java"].Kinds["semaphore"].Unknown + sides["Go"].Kinds["semaphore"].Unknown; lost == 0 {
		require.EqualValues(t, permits, free)
	} else { // each of them may or may not have taken effect
		require.GreaterOrEqual(t, free, int64(permits-lost))
	}
	redistest.Eventually(t, func() bool { // the longest lease
		free, err := c.ExpirableSemaphore(base + "permits").Available(t.Context())
		return err == nil && free == permits
	}, "permits are missing")
	granted, err := rdb.Get(t.Context(), "guard:limiter").Int64()
	require.NoError(t, err)
	// Count the windows that started, plus the one already in progress.
	require.LessOrEqual(t, granted, int64(soakRate)*int64(time.Since(began)/time.Second+2))
	redistest.Eventually(t, func() bool { // the longest lease
		n, err := rdb.Exists(t.Context(), base+"lock", base+"fair", base+"fenced", base+"rw", base+"m1", base+"m2").Result()
		return err == nil && n == 0
	}, "something is left locked")
}
