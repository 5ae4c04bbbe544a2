//go:build verify

package outages

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	only     = flag.String("trials", "", "only trials that match this `regexp`, such as '^lock: unlock'")
	times    = flag.Int("times", 1, "each trial so many times")
	lasts    = flag.Duration("lasts", 0, "how long each outage lasts, instead of 5 to 90 s (35 s if there is one)")
	oneLease = flag.Duration("lease", 0, "the lease of all clients, instead of 5 to 30 s")
)

const (
	// atOnce is how many outages run concurrently. They mostly wait. Each has about 150 connections and 40 trials.
	atOnce = 30
	// dealt is the number of trials per outage when there are several outages.
	dealt = 40
	// proxied is the number of real outages for each additional one that a proxy simulates.
	proxied = 4
)

// TestOutages interrupts every client operation with outages. It checks that there is one holder at a time, that each
// count applies once, and that a call that returned without a reply has no later effect. HOLDFAST_OUTAGES is the
// number of outages. A single outage runs all trials.
func TestOutages(t *testing.T) {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(runEnv), "1"))
	require.NoError(t, err, "%s is a number of outages", runEnv)
	trials := chosen(t)
	rehearse(t, trials)

	r := &report{}
	var running sync.WaitGroup
	var ended atomic.Int64
	places := make(chan struct{}, atOnce)
	plan := planned(n, trials)
	for i, p := range plan {
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			if err := p.happen(fmt.Sprint(i), r); err != nil {
				t.Errorf("outage %d: %v", i, err)
			}
			if over := ended.Add(1); over%25 == 0 {
				t.Logf("%d of %d outages are over", over, len(plan))
			}
		})
	}
	running.Wait()
	r.print(t, os.Stdout)
}

// chosen returns the trials that the flags select.
func chosen(t *testing.T) (trials []trial) {
	t.Helper()
	choose, err := regexp.Compile(*only)
	require.NoError(t, err)
	for _, tr := range slices.Concat(lockTrials(), countTrials()) {
		if choose.MatchString(tr.String()) {
			trials = append(trials, slices.Repeat([]trial{tr}, *times)...)
		}
	}
	require.NotEmpty(t, trials, "no trial matches %q", *only)
	return trials
}

// rehearse runs all kinds of trials on a path that doesn't break. That shows that they pass without an outage. It also
// loads all scripts, since a delayed call of an unknown script would do nothing.
func rehearse(t *testing.T, trials []trial) {
	t.Helper()
	seen := map[string]bool{}
	trials = slices.DeleteFunc(slices.Clone(trials), func(tr trial) bool {
		again := seen[tr.what]
		seen[tr.what] = true
		return again
	})
	r := &report{}
	addr := server.Steady().Addr()
	require.NoError(t, newOutage(whole(addr), addr, 0).runTrials("rehearsal", trials, leases(), r))
	r.print(t, io.Discard)
	require.False(t, t.Failed(), "without an outage")
}

// plan describes a scheduled outage.
type plan struct {
	trials []trial
	lasts  time.Duration
	// open returns the path and a function that removes it.
	open func() (path, func(), error)
}

// planned returns n real outages and some that a proxy simulates.
func planned(n int, trials []trial) (plans []plan) {
	d := &deck{all: trials}
	real, byProxy := dealt, dealt
	if n == 1 {
		real, byProxy = len(trials), (len(trials)+proxied-1)/proxied
	}
	for i := range n {
		plans = append(plans, plan{d.deal(real), length(n, 35, 5, 90), func() (path, func(), error) {
			l, err := server.Link()
			return l, func() {}, err
		}})
		if i%proxied == 0 {
			plans = append(plans, plan{d.deal(byProxy), length(n, 15, 5, 30), func() (path, func(), error) {
				p, err := newLateProxy(server.Steady().Addr(), length(n, 30, 5, 90))
				return p, p.Close, err
			}})
		}
	}
	return plans
}

func (p plan) happen(id string, r *report) error {
	way, end, err := p.open()
	if err != nil {
		return err
	}
	defer end()
	return newOutage(way, server.Steady().Addr(), p.lasts).runTrials(id, p.trials, leases(), r)
}

// whole is a path that doesn't break.
type whole string

func (w whole) Addr() string       { return string(w) }
func (whole) LoseAnswers() error   { return nil }
func (whole) Break() error         { return nil }
func (whole) Mend() error          { return nil }
func (whole) Unsent() (int, error) { return 0, nil }

// length returns a duration in seconds: fixed if there is only one outage, and otherwise random.
func length(n, single, low, high int) time.Duration {
	switch {
	case *lasts > 0:
		return *lasts
	case n == 1:
		return time.Duration(single) * time.Second
	}
	return time.Duration(low)*time.Second + rand.N(time.Duration(high-low)*time.Second)
}

// leases lists the leases that the clients use in turn.
func leases() []time.Duration {
	if *oneLease > 0 {
		return []time.Duration{*oneLease}
	}
	return shuffled([]time.Duration{5 * time.Second, 10 * time.Second, 20 * time.Second, 30 * time.Second})
}

// deck deals all trials repeatedly, shuffled each time.
type deck struct{ all, left []trial }

func (d *deck) deal(n int) []trial {
	for len(d.left) < n {
		d.left = append(d.left, shuffled(d.all)...)
	}
	dealt := d.left[:n]
	d.left = d.left[n:]
	return dealt
}

func shuffled[T any](s []T) []T {
	s = slices.Clone(s)
	rand.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
	return s
}
