package main

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheControlChoosesARun(t *testing.T) {
	quiet := lateness{1000, 1000 * maxMeanLateness, maxStall}
	slow, stalled := lateness{1000, 2000 * maxMeanLateness, 0}, lateness{1000, 2 * maxStall, 2 * maxStall}
	for name, tt := range map[string]struct {
		attempts []lateness
		text     string
	}{
		"quiet":   {[]lateness{quiet}, "The control repeated 0 of 1 runs"},
		"slow":    {[]lateness{slow, quiet}, "The control repeated 1 of 1 runs"},
		"stalled": {[]lateness{stalled, stalled, quiet}, "The control repeated 1 of 1 runs"},
		"always":  {[]lateness{slow, stalled, slow}, "The control repeated 1 of 1 runs, and stayed late for always"},
	} {
		t.Run(name, func(t *testing.T) {
			attempts := 0
			c := control{watch: func(run func() error) (lateness, error) {
				err := run()
				return tt.attempts[attempts-1], err
			}}
			kept, err := c.undisturbed(name, func() (int, error) {
				attempts++
				return attempts, nil
			})
			require.NoError(t, err)
			require.Len(t, tt.attempts, attempts)
			require.Equal(t, attempts, kept)
			require.Equal(t, tt.text, c.String())
		})
	}
}

func TestControlSeesOneStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleeps := 0
		late, err := watchSleeps(func(d time.Duration) error {
			if sleeps++; sleeps == 3 {
				d += 60 * controlTick
			}
			time.Sleep(d)
			return nil
		}, func() error {
			time.Sleep(160*controlTick - 1)
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, lateness{100, 60 * controlTick, 60 * controlTick}, late)
	})
}

func TestFailedRunIsNotRepeated(t *testing.T) {
	broken, attempts := errors.New("broken"), 0
	_, err := new(control).undisturbed("row", func() (int, error) {
		attempts++
		return 0, broken
	})
	require.ErrorIs(t, err, broken)
	require.Equal(t, 1, attempts)
}
