package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// controlTick is how long the control sleeps at a time.
	controlTick = 5 * time.Millisecond
	// mostLate is the mean lateness of the control above which a run counts as disturbed.
	mostLate = 500 * time.Microsecond
	// mostAttempts bounds the repeats, because a load that saturates the processors makes the control late by itself.
	mostAttempts = 3
)

// control repeats the runs that the machine has disturbed, and records how often that was.
type control struct {
	Runs, Repeats int
	Disturbed     int // runs that count although the control was late in every attempt
	// watch calls run, and returns the mean lateness meanwhile. nil means watchTimer.
	watch func(run func() error) (time.Duration, error)
}

// undisturbed returns the result of the first attempt in which the control was on time, or else that of the least late one.
func (c *control) undisturbed[R any](id string, run func() (R, error)) (kept R, err error) {
	watch := c.watch
	if watch == nil {
		watch = watchTimer
	}
	c.Runs++
	var least time.Duration
	for attempt := range mostAttempts {
		var result R
		late, err := watch(func() (err error) {
			result, err = run()
			return err
		})
		if err != nil {
			return kept, fmt.Errorf("%s: %w", id, err)
		}
		fmt.Fprintf(os.Stderr, "%s: the control was %.2f ms late\n", id, ms(late))
		if attempt == 1 {
			c.Repeats++
		}
		if attempt == 0 || late < least {
			kept, least = result, late
		}
		if late <= mostLate {
			return kept, nil
		}
	}
	c.Disturbed++
	return kept, nil
}

// watchTimer calls run, and returns by how much a goroutine beside it has overslept on average.
func watchTimer(run func() error) (time.Duration, error) {
	timer, err := newAlarm()
	if err != nil {
		return 0, err
	}
	defer timer.Close()
	running, stop := context.WithCancel(context.Background())
	var sleeper errgroup.Group
	var late time.Duration
	sleeper.Go(func() error {
		for start, ticks := time.Now(), time.Duration(1); ; ticks++ {
			if err := timer.sleep(controlTick); err != nil || running.Err() != nil {
				late = time.Since(start)/ticks - controlTick
				return err
			}
		}
	})
	err = run()
	stop()
	err = errors.Join(err, sleeper.Wait())
	return late, err
}

// String describes the repeats for the page.
func (c control) String() string {
	text := fmt.Sprintf("The control repeated %d of %d runs", c.Repeats, c.Runs)
	if c.Disturbed > 0 {
		text += fmt.Sprintf(", and was late in every attempt of %d", c.Disturbed)
	}
	return text
}
