//go:build verify

package examples

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Three processes of the example service take deposits, also from callers that hang up, and orders. The first two charges hang, and
// take all permits. Each process is then stopped with SIGTERM once it has begun a charge, and replaced. The last processes are stopped
// while another charge hangs.
func TestServiceFinishesItsWorkInDeploys(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	bin := filepath.Join(t.TempDir(), "service")
	out, err := exec.CommandContext(t.Context(), "go", "build", fmt.Sprint("-race=", race), "-o", bin, "./service").CombinedOutput()
	require.NoError(t, err, "%s", out)
	server := redistest.Start(t)
	db := server.Client(t)
	client, err := holdfast.Open(server.URL(), holdfast.WithPrefix("shop:locks:"), holdfast.WithCommandTimeout(redistest.Hang))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	queued := func() int64 {
		n, err := db.LLen(t.Context(), "shop:orders").Result()
		require.NoError(t, err)
		return n
	}

	var deposits deposits
	var pods [3]*pod
	for i := range pods {
		pods[i] = startPod(t, bin, server.URL(), &deposits)
	}
	require.NoError(t, db.RPush(t.Context(), "shop:orders", "hung1", "hung2", "busy").Err())
	redistest.Eventually(t, func() bool { return queued() == 0 }, "the hung charges end")
	orders := 0
	for i, old := range pods {
		before := strings.Count(old.log(t), "INFO charging")
		redistest.Eventually(t, func() bool {
			if queued() < 6 {
				orders++
				require.NoError(t, db.RPush(t.Context(), "shop:orders", orders, orders).Err()) // each arrives twice
			}
			return old.accepted.Load() > 0 && strings.Count(old.log(t), "INFO charging") > before
		}, "process %d takes a deposit and begins a charge", i)
		old.stop(t, client)
		pods[i] = startPod(t, bin, server.URL(), &deposits)
	}
	redistest.Eventually(t, func() bool { return queued() == 0 }, "all orders are acknowledged")
	require.NoError(t, db.RPush(t.Context(), "shop:orders", "hung3").Err())
	redistest.Eventually(t, func() bool { return db.HExists(t.Context(), "shop:charges", "hung3").Val() }, "a charge hangs")
	require.NoError(t, db.Del(t.Context(), "shop:orders").Err()) // or the remaining processes might repeat it
	for _, p := range pods {
		p.stop(t, client)
	}

	for balance, n := range deposits.replies {
		require.Equal(t, 1, n, "deposits that made the balance %s", balance)
	}
	balance, err := db.HGet(t.Context(), "shop:balances", "ann").Int()
	require.NoError(t, err)
	commits, err := db.HGet(t.Context(), "shop:commits", "ann").Int()
	require.NoError(t, err)
	require.Equal(t, commits, balance, "a deposit was lost")
	require.Greater(t, commits, len(deposits.replies), "no caller has hung up during a write")
	t.Logf("%d deposits, %d of them without a reply; %d orders", commits, commits-len(deposits.replies), orders)
	charges, err := db.HGetAll(t.Context(), "shop:charges").Result()
	require.NoError(t, err)
	want := map[string]string{"busy": "1", "hung1": "2", "hung2": "2", "hung3": "1"} // a charge that times out is repeated
	for order := range orders {
		want[fmt.Sprint(order+1)] = "1"
	}
	require.Equal(t, want, charges)
	permits, err := client.ExpirableSemaphore("provider").Acquired(t.Context())
	require.NoError(t, err)
	require.Zero(t, permits, "leaked permits")
}

// deposits counts how often each balance was the reply to a deposit. A repeated balance is a lost update.
type deposits struct {
	mu      sync.Mutex
	replies map[string]int
}

func (d *deposits) record(balance string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.replies == nil {
		d.replies = make(map[string]int)
	}
	d.replies[balance]++
}

// pod is a process of the service, with two callers that keep sending it deposits. One of them hangs up at random moments.
type pod struct {
	cmd       *exec.Cmd
	logPath   string
	clientID  string
	caller    errgroup.Group
	accepted  atomic.Int64
	isStopped atomic.Bool
}

var listening = regexp.MustCompile(`listening address=(\S+) client=(\S+)\n`)

func startPod(t *testing.T, bin, url string, d *deposits) *pod {
	t.Helper()
	p := &pod{logPath: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(p.logPath)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	t.Cleanup(cancel)
	p.cmd = exec.CommandContext(ctx, bin, "-listen", "127.0.0.1:0")
	p.cmd.Env = append(os.Environ(), "HOLDFAST_REDIS_URL="+url)
	p.cmd.Stderr = log
	require.NoError(t, p.cmd.Start())
	require.NoError(t, log.Close())
	redistest.Eventually(t, func() bool { return listening.MatchString(p.log(t)) }, "the service listens")
	found := listening.FindStringSubmatch(p.log(t))
	p.clientID = found[2]
	p.caller.Go(func() error { return p.sendDeposits(ctx, found[1], d, func() time.Duration { return redistest.Hang }) })
	p.caller.Go(func() error {
		return p.sendDeposits(ctx, found[1], d, func() time.Duration { return rand.N(500 * time.Millisecond) })
	})
	return p
}

// sendDeposits sends one deposit after the other, until a request to the stopped process fails. It hangs up after its patience.
func (p *pod) sendDeposits(ctx context.Context, address string, d *deposits, patience func() time.Duration) error {
	for ctx.Err() == nil {
		status, body, err := post(ctx, "http://"+address+"/accounts/ann/deposits?amount=1", patience())
		switch {
		case errors.Is(err, context.DeadlineExceeded):
		case err != nil && p.isStopped.Load():
			return nil
		case err != nil:
			return err
		case status == http.StatusOK:
			d.record(body)
			p.accepted.Add(1)
		case status != http.StatusLocked: // that means that the machine has stalled
			return fmt.Errorf("deposit: %d: %s", status, body)
		}
	}
	return ctx.Err()
}

func post(ctx context.Context, url string, timeout time.Duration) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return 0, "", err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, "", err
	}
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, string(text), errors.Join(err, response.Body.Close())
}

// stop sends SIGTERM, and checks that the process exits without an error and leaves no lock behind.
func (p *pod) stop(t *testing.T, client *holdfast.Client) {
	t.Helper()
	p.isStopped.Store(true)
	require.NoError(t, p.cmd.Process.Signal(syscall.SIGTERM))
	err := p.cmd.Wait()
	require.NoError(t, err, p.log(t))
	require.NoError(t, p.caller.Wait(), p.log(t))
	for info, err := range client.Locks(t.Context(), "*") {
		require.NoError(t, err)
		for _, holder := range info.Holders {
			require.NotContains(t, holder.Owner, p.clientID, "%s is still held", info.Name)
		}
	}
}

func (p *pod) log(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(p.logPath)
	require.NoError(t, err)
	return string(text)
}
