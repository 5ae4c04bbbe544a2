package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// podCmd is one pod of the demo. It reads orders from stdin and writes events to stdout,
// one JSON object per line. It exits at EOF.
type podCmd struct {
	Prefix string `arg:""`
	Number int    `arg:""`
}

// Orders. A pod may wait for doGo in the middle of another order.
const (
	doNightly      = "nightly"
	doSell         = "sell"
	doSellUnlocked = "sell without lock"
	doTransfer     = "transfer"
	doLead         = "lead"
	doGo           = "go"
)

// Events that pods report.
const (
	podUp       = "up"
	podAcquired = "acquired"
	podAside    = "stepped_aside"
	podWaiting  = "waiting"
	podLeads    = "leads"
	podStill    = "still_holding"
	podRead     = "read"
	podSold     = "sold"
	podSoldOut  = "sold_out"
	podReleased = "released"
	podCycle    = "cycle"
	podVictim   = "victim"
	podBooked   = "booked"
	podDone     = "done"
)

// The locks for which pods wait.
const (
	lockStock    = "stock"
	lockChecking = "checking"
	lockSavings  = "savings"
	lockLeader   = "leader"
)

// How long the pods' work takes.
const (
	demoReport  = 300 * time.Millisecond
	demoPayment = 200 * time.Millisecond
	// demoLeadTime is how long a leader holds the lock to show that its lease is renewed.
	demoLeadTime = demoLease + demoLease/4
)

// demoPodRun is the state of a running pod.
type demoPodRun struct {
	*podCmd
	rdb    redis.UniversalClient
	client *holdfast.Client
	orders chan string
	report *json.Encoder
}

// Run implements the command.
func (c *podCmd) Run(p *program) error {
	rdb, err := holdfast.Dial(p.redisURL())
	if err != nil {
		return usage("only holdfast demo can start a pod")
	}
	defer rdb.Close()
	client, err := holdfast.New(rdb, holdfast.WithLease(demoLease), holdfast.WithPrefix(c.Prefix), holdfast.WithLogger(p.logger()),
		holdfast.WithLabel(fmt.Sprint("pod", c.Number)), holdfast.WithDeadlockBreaking())
	if err != nil {
		return err
	}
	defer client.Close()

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pod := &demoPodRun{podCmd: c, rdb: rdb, client: client, orders: make(chan string), report: json.NewEncoder(p.stdout)}
	go func() { // runs until EOF on stdin, or until the process exits
		defer cancel()
		for lines := bufio.NewScanner(p.stdin); lines.Scan(); {
			var o order
			if json.Unmarshal(lines.Bytes(), &o) == nil {
				pod.orders <- o.Do
			}
		}
	}()
	pod.emit(podUp, "up, process %d", os.Getpid())
	if err := pod.serve(ctx); ctx.Err() == nil {
		pod.emit(podFailed, "%v", err)
		return exitError{code: exitFailed}
	}
	return nil
}

// serve executes orders until one fails or ctx is canceled at EOF.
func (d *demoPodRun) serve(ctx context.Context) error {
	for {
		do, err := d.next(ctx)
		if err != nil {
			return err
		}
		switch do {
		case doNightly:
			err = d.nightly(ctx)
		case doSell:
			err = d.sell(ctx, d.underLock)
		case doSellUnlocked:
			err = d.sell(ctx, d.unlocked)
		case doTransfer:
			err = d.transfer(ctx)
		case doLead:
			err = d.lead(ctx)
		default:
			err = fmt.Errorf("got the order %q", do)
		}
		if err != nil {
			return err
		}
		d.emit(podDone, "")
	}
}

// next waits for an order.
func (d *demoPodRun) next(ctx context.Context) (string, error) {
	select {
	case do := <-d.orders:
		return do, nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// nightly runs the nightly report, unless another pod is running it.
func (d *demoPodRun) nightly(ctx context.Context) error {
	hold, err := d.client.Lock("nightly-report").TryLock(ctx)
	if _, ok := errors.AsType[*holdfast.NotAcquiredError](err); ok {
		d.emit(podAside, "steps aside: it is taken")
		return nil
	}
	if err != nil {
		return err
	}
	d.emit(podAcquired, "has the lock, runs the report")
	if err := sleep(hold.Context(), demoReport); err != nil {
		return err
	}
	// The processes don't start at the same instant, so hold the lock until the others have tried it.
	if _, err := d.next(ctx); err != nil {
		return err
	}
	if err := hold.Unlock(ctx); err != nil {
		return err
	}
	d.emit(podReleased, "report done, lock released")
	return nil
}

// sell sells until the stock is empty.
func (d *demoPodRun) sell(ctx context.Context, one func(context.Context) (bool, error)) error {
	for {
		if sold, err := one(ctx); err != nil || !sold {
			return err
		}
	}
}

// underLock lets one pod sell at a time.
func (d *demoPodRun) underLock(ctx context.Context) (sold bool, err error) {
	err = d.client.Lock(lockStock).Do(ctx, func(ctx context.Context) error {
		sold, err = d.sellOne(ctx, func(ctx context.Context) error { return sleep(ctx, demoPayment) })
		return err
	})
	return sold, err
}

// unlocked sells without a lock. To make the race certain, the payment completes only after
// all pods have read the stock.
func (d *demoPodRun) unlocked(ctx context.Context) (sold bool, err error) {
	return d.sellOne(ctx, func(ctx context.Context) error {
		_, err := d.next(ctx)
		return err
	})
}

// sellOne reads the stock, checks it, takes the payment and writes the new stock.
// Without a lock, another pod can do the same between the read and the write.
func (d *demoPodRun) sellOne(ctx context.Context, takeMoney func(context.Context) error) (sold bool, err error) {
	key := d.Prefix + demoCounter
	stock, err := d.rdb.Get(ctx, key).Int()
	if err != nil {
		return false, err
	}
	if stock == 0 {
		d.emit(podSoldOut, "reads 0: sold out")
		return false, nil
	}
	d.emit(podRead, "reads %d", stock)
	if err := takeMoney(ctx); err != nil {
		return false, err
	}
	if err := d.rdb.Set(ctx, key, stock-1, redis.KeepTTL).Err(); err != nil {
		return false, err
	}
	d.emit(podSold, "sells one, writes %d", stock-1)
	return true, nil
}

// transfer locks two accounts, in an order that depends on the pod. If it is the victim of the deadlock, it retries.
func (d *demoPodRun) transfer(ctx context.Context) error {
	from, to := lockChecking, lockSavings
	if d.Number == 2 {
		from, to = to, from
	}
	book := func(context.Context) error {
		d.emit(podBooked, "has both, books the transfer")
		return nil
	}
	err := d.client.Lock(from).Do(ctx, func(ctx context.Context) error {
		d.emit(podAcquired, "holds %s, wants %s", from, to)
		if _, err := d.next(ctx); err != nil {
			return err
		}
		err := d.client.Lock(to).Do(ctx, book)
		if errors.Is(err, holdfast.ErrDeadlock) {
			steps := strings.Split(strings.TrimPrefix(err.Error(), holdfast.ErrDeadlock.Error()+": "), "; ")
			for _, step := range steps[:len(steps)-1] { // the last part is advice
				d.emit(podCycle, "%s", step)
			}
			d.emit(podVictim, "gets ErrDeadlock, releases %s and retries", from)
		}
		return err
	})
	if !errors.Is(err, holdfast.ErrDeadlock) {
		return err
	}
	return d.client.MultiLock(d.client.Lock(from), d.client.Lock(to)).Do(ctx, book)
}

// lead waits for the lock and holds it until the next order. It reports when it has outlasted its lease.
func (d *demoPodRun) lead(ctx context.Context) error {
	d.emit(podWaiting, "wants to lead")
	hold, err := d.client.Lock(lockLeader).Lock(ctx)
	if err != nil {
		return err
	}
	d.emit(podLeads, "leads")
	outlived := time.After(demoLeadTime)
	for {
		select {
		case <-outlived:
			d.emit(podStill, "still leads after %v: its lease of %v is renewed", demoLeadTime, demoLease)
		case <-hold.Context().Done():
			return context.Cause(hold.Context())
		case <-d.orders:
			d.emit(podReleased, "gives the lead back")
			return hold.Unlock(ctx)
		}
	}
}

// emit reports an event. It ignores write errors: if the parent has stopped reading, this pod exits soon.
func (d *demoPodRun) emit(name, format string, args ...any) {
	_ = d.report.Encode(event{Event: name, Text: fmt.Sprintf(format, args...)})
}

// sleep simulates work that stops when ctx is canceled.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
