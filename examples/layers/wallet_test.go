package main

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func init() { redis.SetLogger(holdfast.RedisLogger(slog.New(slog.DiscardHandler))) }

// bank returns two processes of the wallet, whose 20 accounts are named "0" to "19".
func bank(t *testing.T, server *holdfasttest.Server) [2]wallet {
	var ids []string
	for i := range 20 {
		ids = append(ids, fmt.Sprint(i))
	}
	books, err := openLedger(filepath.Join(t.TempDir(), "ledger.db"), 100, ids...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, books.db.Close()) })
	return [2]wallet{{server.Client(), books}, {server.Client(), books}}
}

func TestEveryAnswerMatchesTheLedgerThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := holdfasttest.NewServer(t)
		pods, random := bank(t, server), rand.New(rand.NewPCG(1, 2))
		var requests sync.WaitGroup
		statuses := make([]int, 60)
		for id := range statuses {
			switch id {
			case 20: // transfers are at work, and will commit before they fail to release
				server.Down()
			case 30:
				time.Sleep(10 * time.Second)
				require.NoError(t, server.Up())
				time.Sleep(5 * time.Second)
			}
			from := random.IntN(20)
			request := transfer{id, fmt.Sprint(from), fmt.Sprint((from + 1 + random.IntN(19)) % 20), 1 + random.Int64N(120)}
			requests.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				statuses[id] = pods[id%2].handle(ctx, request)
				assert.NoError(t, pods[0].ledger.check(t.Context(), request, statuses[id]))
			})
			time.Sleep(1100 * time.Microsecond)
		}
		requests.Wait()
		require.NotContains(t, statuses, statusUnknown, "the outage is shorter than the lease")
		require.Contains(t, statuses[16:20], http.StatusOK)
		require.Contains(t, statuses[20:30], http.StatusServiceUnavailable)
		require.NotContains(t, statuses[30:], http.StatusServiceUnavailable)
	})
}

func TestLostHoldIsAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := holdfasttest.NewServer(t)
		pod, status := bank(t, server)[0], make(chan int)
		go func() { status <- pod.handle(t.Context(), transfer{1, "0", "1", 10}) }()
		time.Sleep(time.Millisecond)
		wasHeld, err := server.Lose(t.Context(), "account:1")
		require.NoError(t, err)
		require.True(t, wasHeld)
		require.Equal(t, statusUnknown, <-status)
		for range 2 {
			require.Equal(t, http.StatusOK, pod.handle(t.Context(), transfer{1, "0", "1", 10}))
		}
		var balance int
		require.NoError(t, pod.ledger.db.QueryRow(`SELECT balance FROM accounts WHERE id = '1'`).Scan(&balance))
		require.Equal(t, 110, balance)
	})
}

func TestRequestWithoutDeadlineGivesUpAtEveryLayer(t *testing.T) {
	for name, block := range map[string]func(context.Context, wallet) error{
		"the permits": func(ctx context.Context, rival wallet) (err error) {
			for i := 0; i < 20 && err == nil; i++ {
				_, err = rival.locks.ExpirableSemaphore("transfers").WithLimit(20).Acquire(ctx, holdfast.Lease(2*requestTimeout))
			}
			return err
		},
		"the books": func(ctx context.Context, rival wallet) error {
			_, err := rival.locks.RWLock("books").Write().Lock(ctx, holdfast.Lease(2*requestTimeout))
			return err
		},
		"an account": func(ctx context.Context, rival wallet) error {
			_, err := rival.account("1").Lock(ctx, holdfast.Lease(2*requestTimeout))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pods := bank(t, holdfasttest.NewServer(t))
				require.NoError(t, block(t.Context(), pods[1]))
				request, start := transfer{1, "0", "1", 10}, time.Now()
				status := pods[0].handle(t.Context(), request)
				require.Equal(t, http.StatusServiceUnavailable, status)
				require.Equal(t, requestTimeout, time.Since(start))
				require.NoError(t, pods[0].ledger.check(t.Context(), request, status))
			})
		})
	}
}
