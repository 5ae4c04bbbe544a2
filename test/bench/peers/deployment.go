package main

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// topology is an arrangement of servers.
type topology int

const (
	oneServer topology = iota
	withReplica
	threeShards
)

// deployment is the servers of one run, each primary behind a relay.
type deployment struct {
	primaries []*redistest.Server
	relays    []*relay // one for each primary
	allRelays closers  // includes the replica's
	replica   string   // its address, if there is one
	stops     []func()
}

// start starts the servers and relays of s. Call Close even if it fails.
func (d *deployment) start(ctx context.Context, s scenario) error {
	n, args := 1, []string{"--repl-diskless-sync-delay", "0"}
	if s.topology == threeShards {
		n, args = 3, redistest.NodeArgs(redistest.Hang)
	}
	if s.isShared {
		args = append(args, "--enable-debug-command", "yes")
	}
	for range n {
		srv, stop, err := redistest.StartMain(args...)
		if err != nil {
			return err
		}
		d.primaries, d.stops = append(d.primaries, srv), append(d.stops, stop)
		r, err := startRelay(ctx, srv.Addr(), s.delay, s.scriptTime)
		if err != nil {
			return err
		}
		d.relays, d.allRelays = append(d.relays, r), append(d.allRelays, r)
	}
	switch s.topology {
	case withReplica:
		return d.addReplica(ctx, s.delay)
	case threeShards:
		return d.formCluster(ctx)
	default:
		return nil
	}
}

// addReplica starts a replica at the given distance from the primary, and blocks until it acknowledges writes.
func (d *deployment) addReplica(ctx context.Context, delay time.Duration) error {
	r, err := startRelay(ctx, d.primaries[0].Addr(), delay, 0)
	if err != nil {
		return err
	}
	d.allRelays = append(d.allRelays, r)
	replica, stop, err := redistest.StartMain("--replicaof", "127.0.0.1", r.port())
	if err != nil {
		return err
	}
	d.replica, d.stops = replica.Addr(), append(d.stops, stop)
	rdb := redis.NewClient(&redis.Options{Addr: d.primaries[0].Addr(), PoolSize: 1})
	defer rdb.Close()
	return redistest.Retry(ctx, func() error {
		if err := rdb.Set(ctx, "replicated", 1, time.Second).Err(); err != nil {
			return err
		}
		n, err := rdb.Wait(ctx, 1, 100*time.Millisecond).Result()
		if err == nil && n == 0 {
			err = errors.New("the replica doesn't acknowledge writes")
		}
		return err
	})
}

// formCluster joins the primaries. Each announces the port of its relay, so that no client bypasses the relays.
func (d *deployment) formCluster(ctx context.Context) error {
	for i, srv := range d.primaries {
		rdb := redis.NewClient(srv.Options())
		if err := errors.Join(rdb.ConfigSet(ctx, "cluster-announce-port", d.relays[i].port()).Err(), rdb.Close()); err != nil {
			return err
		}
	}
	return redistest.FormCluster(ctx, d.primaries)
}

func (d *deployment) Close() error {
	err := d.allRelays.Close()
	for _, stop := range d.stops {
		stop()
	}
	return err
}
