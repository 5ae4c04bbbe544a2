//go:build unix

package bench

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
)

// call is one use of a primitive or a pattern, through its public calls.
type call struct {
	name string
	use  func(ctx context.Context, c *holdfast.Client, name string) error
	// allocations is the most that one use of a new name may make; see TestCallsStayWithinTheirAllocations.
	allocations float64
}

// unreached is a rate limit that no benchmark reaches.
const unreached = 1_000_000

func nothing(context.Context) error { return nil }

var calls = []call{
	{"Lock", func(ctx context.Context, c *holdfast.Client, name string) error {
		h, err := c.Lock(name).Lock(ctx)
		if err != nil {
			return err
		}
		return h.Unlock(ctx)
	}, 54},
	{"Do", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Lock(name).Do(ctx, nothing)
	}, 64},
	{"fenced", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.FencedLock(name).Do(ctx, nothing)
	}, 72},
	{"fair", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.FairLock(name).Do(ctx, nothing)
	}, 94},
	{"write", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RWLock(name).Write().Do(ctx, nothing)
	}, 83},
	{"read", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RWLock(name).Read().Do(ctx, nothing)
	}, 84},
	{"multi", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.MultiLock(c.Lock(name+":a"), c.Lock(name+":b")).Do(ctx, nothing)
	}, 205},
	{"permit", func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.ExpirableSemaphore(name).WithLimit(3).Do(ctx, nothing)
	}, 126},
	{"semaphore", func(ctx context.Context, c *holdfast.Client, name string) error {
		s := c.Semaphore(name).WithDefault(3)
		if err := s.Acquire(ctx, 1); err != nil {
			return err
		}
		return s.Release(ctx, 1)
	}, 116},
	{"latch", func(ctx context.Context, c *holdfast.Client, name string) error {
		l := c.Latch(name)
		_, err := l.TrySetCount(ctx, 1)
		return errors.Join(err, l.CountDown(ctx))
	}, 88},
	{"limiter", func(ctx context.Context, c *holdfast.Client, name string) error {
		d, err := c.RateLimiter(name, rlimiter.Default(rlimiter.Overall, unreached, time.Second)).Allow(ctx, 1)
		return unlessRefused(d.Allowed, err)
	}, 74},
	{"quota", func(ctx context.Context, c *holdfast.Client, name string) error {
		d, err := c.Quota(name, rquota.Rate("second", unreached, time.Second)).Allow(ctx)
		return unlessRefused(d.Allowed, err)
	}, 63},
	{"Idempotent", func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Idempotent(ctx, name, time.Minute, func(context.Context) ([]byte, error) { return nil, nil }, holdfast.Wait(time.Minute))
		return err
	}, 385},
	{"Ensure", func(ctx context.Context, c *holdfast.Client, name string) error {
		var exists atomic.Bool
		load := func(context.Context) (int, bool, error) { return 1, exists.Load(), nil }
		_, err := holdfast.Ensure(ctx, c, name, load, func(context.Context) (int, error) {
			exists.Store(true)
			return 1, nil
		})
		return err
	}, 152},
}

func unlessRefused(isAllowed bool, err error) error {
	if err == nil && !isAllowed {
		return errors.New("a call within the limit was refused")
	}
	return err
}

var lastName atomic.Int64

func newName() string { return "order:" + strconv.FormatInt(lastName.Add(1), 10) }

// once makes the call with a context of its own that has a deadline, as a request would.
func (c call) once(client *holdfast.Client, name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return c.use(ctx, client, name)
}

// repeat makes the call n times in all, from the given number of goroutines.
func (c call) repeat(client *holdfast.Client, name func() string, goroutines, n int) error {
	var left atomic.Int64
	left.Store(int64(n))
	var all errgroup.Group
	for range goroutines {
		all.Go(func() (err error) {
			for err == nil && left.Add(-1) >= 0 {
				err = c.once(client, name())
			}
			return err
		})
	}
	return all.Wait()
}

func open(tb testing.TB, url string, opts ...holdfast.Option) *holdfast.Client {
	tb.Helper()
	c, err := holdfast.Open(url, opts...)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, c.Close()) })
	return c
}

// deployments start servers, and return their URL.
var deployments = []struct {
	name  string
	start func(b *testing.B) string
}{
	{"single", func(b *testing.B) string { return redistest.Start(b).URL() }},
	{"replica", func(b *testing.B) string {
		primary := redistest.Start(b)
		primary.StartReplica(b)
		return primary.URL()
	}},
	{"TLS", func(b *testing.B) string {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(b, err)
		file := redistest.CertificateFile(b, key)
		return "rediss://" + redistest.Start(b, redistest.TLSArgs(file)...).Client(b).Options().Addr + "?tls_ca_file=" + file
	}},
}

// Every call, on a new name each time and on one name.
func BenchmarkCalls(b *testing.B) {
	for _, deployment := range deployments {
		b.Run(deployment.name, func(b *testing.B) {
			url := deployment.start(b)
			for _, c := range calls {
				for _, goroutines := range []int{1, 64} {
					one := newName()
					b.Run(fmt.Sprintf("%s/free/%d", c.name, goroutines), func(b *testing.B) { c.measure(b, url, newName, goroutines) })
					b.Run(fmt.Sprintf("%s/in-use/%d", c.name, goroutines), func(b *testing.B) {
						c.measure(b, url, func() string { return one }, goroutines)
					})
				}
			}
		})
	}
}

func (c call) measure(b *testing.B, url string, name func() string, goroutines int) {
	client := open(b, url)
	require.NoError(b, c.repeat(client, name, goroutines, 10*goroutines)) // connects and loads the scripts
	b.ReportAllocs()
	b.ResetTimer()
	before := clientTime(b)
	require.NoError(b, c.repeat(client, name, goroutines, b.N))
	b.ReportMetric(float64(clientTime(b)-before)/float64(b.N), "cpu-ns/op")
}
