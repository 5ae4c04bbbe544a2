package main

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheControlChoosesARun(t *testing.T) {
	const late = mostLate + 1
	for name, tt := range map[string]struct {
		lateness []time.Duration // of each attempt
		kept     int
		text     string
	}{
		"quiet":            {[]time.Duration{mostLate}, 1, "The control repeated 0 of 1 runs"},
		"disturbed once":   {[]time.Duration{late, 0}, 2, "The control repeated 1 of 1 runs"},
		"always disturbed": {[]time.Duration{3 * late, late, 2 * late}, 2, "The control repeated 1 of 1 runs, and was late in every attempt of 1"},
	} {
		t.Run(name, func(t *testing.T) {
			attempts := 0
			c := control{watch: func(run func() error) (time.Duration, error) {
				err := run()
				return tt.lateness[attempts-1], err
			}}
			kept, err := c.undisturbed(name, func() (int, error) {
				attempts++
				return attempts, nil
			})
			require.NoError(t, err)
			require.Equal(t, tt.kept, kept)
			require.Len(t, tt.lateness, attempts)
			require.Equal(t, tt.text, c.String())
		})
	}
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
