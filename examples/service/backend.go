package main

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
)

// backend simulates a database, a queue and a payment provider in Redis. Like real ones, they finish a call whose caller has left.
type backend struct {
	db      redis.UniversalClient
	prefix  string
	commits errgroup.Group // the writes that the database has received
}

var errTooManyRequests = errors.New("the provider has replied with 429 Too Many Requests")

type receipt struct {
	Charge string `json:"charge"`
}

func openBackend(url, prefix string) (*backend, error) {
	db, err := holdfast.Dial(url)
	if err != nil {
		return nil, err
	}
	return &backend{db: db, prefix: prefix}, nil
}

func (b *backend) close() error { return errors.Join(b.commits.Wait(), b.db.Close()) }

// balance is slow, so that deposits without a lock would overwrite each other.
func (b *backend) balance(ctx context.Context, account string) (int64, error) {
	balance, err := b.db.HGet(ctx, b.prefix+"balances", account).Int64()
	if err != nil && !errors.Is(err, redis.Nil) {
		return 0, err
	}
	return balance, stage.Work(ctx, 20*time.Millisecond)
}

// setBalance commits 30 ms after it was sent, even if ctx ends meanwhile. The database counts its commits.
func (b *backend) setBalance(ctx context.Context, account string, balance int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	reply := make(chan error, 1)
	b.commits.Go(func() error {
		time.Sleep(30 * time.Millisecond)
		ctx := context.WithoutCancel(ctx)
		_, err := b.db.TxPipelined(ctx, func(tx redis.Pipeliner) error {
			tx.HSet(ctx, b.prefix+"balances", account, balance)
			tx.HIncrBy(ctx, b.prefix+"commits", account, 1)
			return nil
		})
		reply <- err
		return err
	})
	select {
	case err := <-reply:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// receive blocks until the queue has an order. The order stays in the queue, at its end, until it is acknowledged.
func (b *backend) receive(ctx context.Context) (order string, err error) {
	queue := b.prefix + "orders"
	for {
		if err := stage.Work(ctx, 50*time.Millisecond); err != nil {
			return "", err
		}
		order, err := b.db.LMove(ctx, queue, queue, "LEFT", "RIGHT").Result()
		if !errors.Is(err, redis.Nil) {
			return order, err
		}
	}
}

func (b *backend) acknowledge(ctx context.Context, order string) error {
	return b.db.LRem(ctx, b.prefix+"orders", 1, order).Err()
}

// charge takes the money at once, and replies later. So a charge that is interrupted has still happened. The first call for an
// order that begins with "busy" is refused, and for one that begins with "hung" it gets no reply.
func (b *backend) charge(ctx context.Context, order string) (receipt, error) {
	calls, err := b.db.HIncrBy(ctx, b.prefix+"calls", order, 1).Result()
	if err != nil {
		return receipt{}, err
	}
	if calls == 1 && strings.HasPrefix(order, "busy") {
		return receipt{}, errTooManyRequests
	}
	if err := b.db.HIncrBy(ctx, b.prefix+"charges", order, 1).Err(); err != nil {
		return receipt{}, err
	}
	slog.Info("charging", "order", order)
	if calls == 1 && strings.HasPrefix(order, "hung") {
		<-ctx.Done()
		return receipt{}, ctx.Err()
	}
	if err := stage.Work(ctx, 300*time.Millisecond); err != nil {
		return receipt{}, err
	}
	return receipt{Charge: rand.Text()[:8]}, nil
}

// report stores the number of charged orders with its due time, so a repeated run is harmless.
func (b *backend) report(ctx context.Context, due time.Time) error {
	orders, err := b.db.HLen(ctx, b.prefix+"charges").Result()
	if err != nil {
		return err
	}
	if err := stage.Work(ctx, 200*time.Millisecond); err != nil {
		return err
	}
	return b.db.HSet(ctx, b.prefix+"report", "due", due, "orders", orders).Err()
}
