package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// controlTick is how long the control sleeps at a time.
	controlTick = 5 * time.Millisecond
	// A run is disturbed if the control is later than maxMeanLateness on average, or later than maxStall even once. One stall leaves a
	// backlog for seconds at a name that is near its capacity.
	maxMeanLateness, maxStall = 500 * time.Microsecond, 50 * time.Millisecond
	// maxAttempts bounds the repeats, because a load that saturates the processors makes the control late by itself.
	maxAttempts = 3
)

// lateness is by how much the control has overslept during a run.
type lateness struct {
	ticks        int
	sum, longest time.Duration
}

func (l *lateness) add(late time.Duration) {
	l.ticks, l.sum, l.longest = l.ticks+1, l.sum+late, max(l.longest, late)
}

func (l lateness) mean() time.Duration { return l.sum / time.Duration(max(1, l.ticks)) }

// control repeats the runs that the machine has disturbed, and records how often that was.
type control struct {
	runs, repeated int
	stillLate      []string // the rows with a run that counts although it was disturbed
	// watch calls run, and returns the lateness meanwhile. nil means watchTimer.
	watch func(run func() error) (lateness, error)
}

// undisturbed returns the result of the first attempt in which the control was on time, or else that of the last attempt.
func (c *control) undisturbed[R any](id string, run func() (R, error)) (result R, err error) {
	watch := c.watch
	if watch == nil {
		watch = watchTimer
	}
	c.runs++
	for attempt := range maxAttempts {
		if attempt == 1 {
			c.repeated++
		}
		late, err := watch(func() (err error) {
			result, err = run()
			return err
		})
		if err != nil {
			return result, fmt.Errorf("%s: %w", id, err)
		}
		fmt.Fprintf(os.Stderr, "%s: the control was %.2f ms late on average, and at most %.0f ms\n", id, ms(late.mean()), ms(late.longest))
		if late.mean() <= maxMeanLateness && late.longest <= maxStall {
			return result, nil
		}
	}
	if !slices.Contains(c.stillLate, id) {
		c.stillLate = append(c.stillLate, id)
	}
	return result, nil
}

// watchTimer calls run, and returns by how much a goroutine beside it has overslept.
func watchTimer(run func() error) (lateness, error) {
	timer, err := newAlarm()
	if err != nil {
		return lateness{}, err
	}
	defer timer.Close()
	return watchSleeps(timer.sleep, run)
}

func watchSleeps(sleep func(time.Duration) error, run func() error) (lateness, error) {
	running, stop := context.WithCancel(context.Background())
	var sleeper errgroup.Group
	var late lateness
	sleeper.Go(func() error {
		for running.Err() == nil {
			start := time.Now()
			if err := sleep(controlTick); err != nil {
				return err
			}
			late.add(time.Since(start) - controlTick)
		}
		return nil
	})
	err := run()
	stop()
	err = errors.Join(err, sleeper.Wait())
	return late, err
}

// String describes the repeats for the page.
func (c control) String() string {
	text := fmt.Sprintf("The control repeated %d of %d runs", c.repeated, c.runs)
	if len(c.stillLate) > 0 {
		text += ", and stayed late for " + strings.Join(c.stillLate, "; ")
	}
	return text
}
