package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/inspect"
)

// scenarios runs the demo's scenarios in order and checks their results.
type scenarios struct {
	ctx        context.Context
	show       *reporter
	fleet      *fleet
	rdb        redis.UniversalClient
	prefix     string
	stopped    map[int]bool // pods that were killed or told to exit
	done       int          // pods that have finished the current scenario
	leader     int          // the leading pod, or 0
	twoLeaders bool         // two pods led at the same time
	result
}

// run runs all scenarios. An error means that it could not continue. Locking failures are recorded as checks.
func (s *scenarios) run() error {
	s.stopped = map[int]bool{}
	s.Stock, s.Lease = demoStock, demoLease.Seconds()
	if err := s.await(demoPods, podUp); err != nil {
		return err
	}
	for _, act := range []func() error{s.nightly, s.stockWithLock, s.stockWithout, s.deadlock, s.takeover} {
		s.done = 0
		if err := act(); err != nil {
			return err
		}
		for s.done < len(s.alive()) {
			if _, err := s.next(); err != nil {
				return err
			}
		}
	}
	return s.stopPods()
}

func (s *scenarios) check(name string, ok bool, format string, args ...any) {
	s.Checks = append(s.Checks, check{name, ok, fmt.Sprintf(format, args...)})
}

// nightly has all pods try to run one job at the same time.
func (s *scenarios) nightly() error {
	s.show.act("nightly", "1. The nightly report: three pods want it, one runs it (TryLock)")
	s.fleet.order(doNightly, s.alive()...)
	var winners []int
	for replies := 0; replies < demoPods; {
		e, err := s.next()
		if err != nil {
			return err
		}
		switch e.Event {
		case podAcquired:
			winners = append(winners, e.Pod)
			replies++
		case podAside:
			replies++
		}
	}
	s.fleet.order(doGo, winners...)
	s.NightlyRuns = len(winners)
	s.check("nightly_ran_once", len(winners) == 1, "the nightly report ran %s", times(len(winners)))
	return nil
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

func (s *scenarios) stockWithLock() error {
	s.show.act("stock", fmt.Sprintf("2. The last %d in stock: read, check, take the money, write, under a lock (Lock)", demoStock))
	sold, lowest, err := s.sell(doSell)
	if err != nil {
		return err
	}
	s.SoldLocked, s.LowestLocked = sold, lowest
	s.check("never_oversold_with_lock", sold == demoStock && lowest >= 0,
		"with the lock %d of %d were sold: stock never went below zero (lowest %d)", sold, demoStock, lowest)
	return nil
}

func (s *scenarios) stockWithout() error {
	s.show.act("no-locks", "3. The same without the lock")
	sold, lowest, err := s.sell(doSellUnlocked)
	if err != nil {
		return err
	}
	s.SoldUnlocked, s.LowestUnlocked = sold, lowest
	s.check("oversold_without_lock", lowest < 0,
		"without it %d of %d were sold: stock at %d", sold, demoStock, lowest)
	return nil
}

// sell has all pods sell, and counts the items sold. Without a lock, the pods continue
// each time all of them have read the stock.
func (s *scenarios) sell(do string) (sold, lowest int, err error) {
	if err := s.rdb.Set(s.ctx, s.prefix+demoCounter, demoStock, demoTimeout).Err(); err != nil {
		return 0, 0, fmt.Errorf("fill the shelf: %w", err)
	}
	s.fleet.order(do, s.alive()...)
	shelf, read := demoStock, 0
	lowest = shelf
	for out := 0; out < demoPods; {
		e, err := s.receive()
		if err != nil {
			return 0, 0, err
		}
		switch e.Event {
		case podRead:
			read++
		case podSold:
			sold++
			shelf--
			lowest = min(lowest, shelf)
			e.Text += fmt.Sprintf(": %d on the shelf", shelf)
		case podSoldOut:
			out++
		}
		s.print(e)
		if do == doSellUnlocked && read == demoPods {
			read = 0
			s.fleet.order(doGo, s.alive()...)
		}
	}
	return sold, lowest, nil
}

// deadlock has two pods lock two accounts in opposite order.
func (s *scenarios) deadlock() error {
	s.show.act("deadlock", "4. Two transfers lock the same accounts in opposite order (WithDeadlockBreaking)")
	s.done = demoPods - 2 // the others have no part in it
	s.fleet.order(doTransfer, 1, 2)
	if err := s.await(2, podAcquired); err != nil {
		return err
	}
	start, victims := time.Now(), 0
	s.fleet.order(doGo, 1, 2)
	for booked := 0; booked < 2; {
		e, err := s.next()
		if err != nil {
			return err
		}
		switch e.Event {
		case podVictim:
			victims++
			s.Deadlock = float64(time.Since(start).Milliseconds()) / 1000
		case podBooked:
			booked++
		}
	}
	s.check("deadlock_broken", victims == 1, "the deadlock was broken %s, after %.1f s; both transfers were booked", times(victims), s.Deadlock)
	return nil
}

// takeover kills a leader that has held the lock for longer than one lease.
func (s *scenarios) takeover() error {
	s.show.act("takeover", fmt.Sprintf("5. A leader dies: the next one takes over when the lease of %v runs out", demoLease))
	s.fleet.order(doLead, s.alive()...)
	if err := s.await(1, podStill); err != nil {
		return err
	}
	first := s.leader
	s.check("lease_renewed", !s.twoLeaders, "a leader held a lease of %v for %v, and was alone", demoLease, demoLeadTime)

	s.stopped[first], s.leader = true, 0
	killed := time.Now()
	if err := s.fleet.kill(first); err != nil {
		return fmt.Errorf("kill pod %d: %w", first, err)
	}
	s.show.event(event{Event: "kill", Text: fmt.Sprintf("pod %d gets SIGKILL while it holds the lock", first)})
	if err := s.await(1, podLeads); err != nil {
		return err
	}
	took := time.Since(killed)
	s.Takeover = float64(took.Milliseconds()) / 1000
	s.show.event(event{Event: "takeover", Text: fmt.Sprintf("pod %d took over %.2f s after the kill", s.leader, s.Takeover)})

	s.resign()
	if err := s.await(1, podLeads); err != nil {
		return err
	}
	s.resign()
	s.check("took_over_after_kill", took <= demoLease+demoSlack && !s.twoLeaders,
		"pod %d was killed, the next led after %.2f s (lease %v); there was never more than one leader", first, s.Takeover, demoLease)
	return nil
}

// resign orders the leader to release the lock. It clears s.leader first, because events
// from different pods can arrive out of order.
func (s *scenarios) resign() {
	leader := s.leader
	s.leader = 0
	s.fleet.order(doGo, leader)
}

// stopPods makes the remaining pods exit normally, and waits for them.
func (s *scenarios) stopPods() error {
	waiting := len(s.alive())
	for _, n := range s.alive() {
		s.stopped[n] = true
	}
	s.fleet.closeStdin()
	for waiting > 0 {
		e, err := s.receive()
		if err != nil {
			return err
		}
		if e.Event == podExited {
			waiting--
		}
	}
	return nil
}

func (s *scenarios) alive() []int {
	var ns []int
	for _, p := range s.fleet.pods {
		if !s.stopped[p.number] {
			ns = append(ns, p.number)
		}
	}
	return ns
}

// receive returns the next event. It fails if a pod has failed or exited unexpectedly, or if ctx is canceled.
func (s *scenarios) receive() (event, error) {
	select {
	case e := <-s.fleet.events:
		crashed := e.Event == podExited && !s.stopped[e.Pod]
		if e.Event == podFailed || crashed {
			return e, fmt.Errorf("pod %d: %s", e.Pod, e.Text)
		}
		s.track(e)
		return e, nil
	case <-s.ctx.Done():
		return event{}, context.Cause(s.ctx)
	}
}

// track updates the state for an event.
func (s *scenarios) track(e event) {
	switch e.Event {
	case podDone:
		s.done++
	case podLeads:
		s.twoLeaders = s.twoLeaders || s.leader != 0
		s.leader = e.Pod
	}
}

// next receives an event and prints it.
func (s *scenarios) next() (event, error) {
	e, err := s.receive()
	if err == nil {
		s.print(e)
	}
	return e, err
}

// print prints any event but podDone.
func (s *scenarios) print(e event) {
	if e.Event != podDone {
		s.show.event(e)
	}
}

// await waits for n events with the given name.
func (s *scenarios) await(n int, name string) error {
	for n > 0 {
		e, err := s.next()
		if err != nil {
			return err
		}
		if e.Event == name {
			n--
		}
	}
	return nil
}

// cleanUp deletes the counter, the report of the pod that was killed, and the queues, which outlast their last client.
// It names the keys, because a scan of a large Redis takes long.
func (s *scenarios) cleanUp() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), demoSlack)
	defer cancel()
	keys := []string{s.prefix + demoCounter, s.prefix + inspect.ReportsName}
	for _, name := range []string{lockStock, lockChecking, lockSavings, lockLeader} {
		queue := fmt.Sprintf("%[1]s:holdfast:{%[1]s}:queue", s.prefix+name) // see docs/keys.md
		keys = append(keys, queue, queue+":tickets")
	}
	for _, key := range keys { // one at a time, because they are in different slots
		_ = s.rdb.Del(ctx, key).Err() // it also has a TTL
	}
}
