//go:build verify

package outages

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

const (
	// plenty is a number that doesn't run out.
	plenty = 1_000_000
	// inBackground is how long background work may take after the link has recovered.
	inBackground = 30 * time.Second
)

// countTrials covers all calls that change a number: each once, and repeatedly if it acquires or releases one permit.
func countTrials() (trials []trial) {
	for _, ch := range changes {
		trials = append(trials, both(ch.name, "", func(s *scene) { once(s, ch) })...)
		if ch.fate != ends {
			trials = append(trials, trial{what: ch.name + ", again and again", run: func(s *scene) { often(s, ch) }})
		}
	}
	return trials
}

// once interrupts one call with an outage. The call's result must match what happened.
func once(s *scene, ch change) {
	ctx := context.Background()
	if !s.set(ch, ch.from) {
		return
	}
	s.begins()
	err := ch.call(ctx, s.mine, s.name)
	low, high := ch.from, ch.to
	switch unanswered := s.unanswered(err); {
	case err == nil:
		low = ch.to
	case unanswered || ch.fate == goesOn && errors.Is(err, holdfast.ErrUnavailable):
	default:
		high = ch.from
	}
	if ch.fate != ends {
		<-s.quiet
		s.expect(ch, low, high, err)
		return
	}

	pause(margin)
	s.expect(ch, low, high, err)
	if !s.set(ch, ch.from) {
		return
	}
	<-s.quiet
	s.answered(func(ctx context.Context) error {
		n, err := ch.of.look(ctx, s.theirs, s.name)
		if err == nil && n != ch.from {
			s.violated(ranLate, "somebody else had set %d, and found %d (outage of %v)", ch.from, n, s.lasts)
		}
		return err
	})
}

// often calls almost continuously before, during and after the outage.
func often(s *scene, ch change) {
	ctx, cancel := until(context.Background(), s.quiet)
	defer cancel()
	if !s.set(ch, plenty) {
		return
	}
	s.ready()
	done, unknown := int64(0), int64(0)
	for !over(s.quiet) {
		err := ch.call(ctx, s.mine, s.name)
		switch {
		case err == nil:
			done++
		case s.unanswered(err) || ch.fate == goesOn:
			unknown++
		}
		pause(short)
	}
	step := ch.to - ch.from
	s.expect(ch, plenty+step*done, plenty+step*(done+unknown), nil)
}

// set sets the number to n through a client whose link works.
func (s *scene) set(ch change, n int64) bool {
	return s.answered(func(ctx context.Context) error { return ch.of.set(ctx, s.theirs, s.name, n) })
}

// answered makes a call over the working link. It retries a call that times out, as one may on a busy machine.
func (s *scene) answered(call func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), inBackground)
	defer cancel()
	err := call(ctx)
	for ctx.Err() == nil && (errors.Is(err, holdfast.ErrUncertain) || errors.Is(err, holdfast.ErrUnavailable)) {
		err = call(ctx)
	}
	if err != nil {
		s.violated(failed, "somebody else: %v", err)
	}
	return err == nil
}

// expect checks that a number is within a range, at the latest once background work has finished.
func (s *scene) expect(ch change, a, b int64, answer error) {
	ctx, cancel := context.WithTimeout(context.Background(), inBackground)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for seen := "no answer"; ; {
		if n, err := ch.of.look(ctx, s.theirs, s.name); err == nil {
			if min(a, b) <= n && n <= max(a, b) {
				return
			}
			seen = fmt.Sprint(n)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			s.violated(miscounted, "%s, not %d to %d, after the result: %v (outage of %v)", seen, min(a, b), max(a, b), answer, s.lasts)
			return
		}
	}
}
