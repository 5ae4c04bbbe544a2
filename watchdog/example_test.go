package watchdog_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/watchdog"
)

// group implements watchdog.Tasks.
type group struct {
	sync.WaitGroup
	ctx context.Context // the life of the goroutines
}

func (g *group) Context() context.Context { return g.ctx }

func (g *group) Go(f func()) bool {
	g.WaitGroup.Go(f)
	return true
}

// printer is a Holder that prints the cause of a loss.
type printer struct{ done chan struct{} }

func (p printer) LeaseEnded(_ *watchdog.Lease, cause error) {
	fmt.Println(cause)
	close(p.done)
}

// A client gives its watchdog a renewal function and the leases to track. Here the first renewal finds that the key
// is gone.
func ExampleWatchdog() {
	ctx, stop := context.WithCancel(context.Background())
	tasks := &group{ctx: ctx}
	w := watchdog.New(watchdog.Config{
		Lease: 60 * time.Millisecond,
		Batch: 100,
		Renew: func(_ context.Context, ls []*watchdog.Lease) []watchdog.Result {
			return []watchdog.Result{{Verdict: watchdog.Gone}}
		},
		Tasks: tasks,
		Log:   slog.New(slog.DiscardHandler),
	})
	p := printer{make(chan struct{})}
	l := &watchdog.Lease{Name: "order:42", Renew: "by PEXPIRE", Holder: p}
	l.Extend(time.Now(), time.Minute)
	w.Keep(l)
	<-p.done
	stop()
	tasks.Wait()
	fmt.Println("kept:", w.Len())
	// Output:
	// holdfast: hold lost: "order:42": the key is gone or belongs to another owner
	// kept: 0
}
