package main

import (
	"fmt"
	"slices"
)

// longRounds is how often a row runs that lasts for seconds, and from which the README takes a figure.
const longRounds = 3

// series is the values of one figure, one for each round.
type series []float64

func seriesOf(rounds []figures, what string) (values series) {
	for _, f := range rounds {
		values = append(values, f[what])
	}
	return values
}

func median(xs []float64) float64 {
	sorted := slices.Sorted(slices.Values(xs))
	return (sorted[(len(xs)-1)/2] + sorted[len(xs)/2]) / 2
}

// String returns the median, and the range of the middle half if that shows in three digits. For up to three rounds, that is
// the whole range.
func (s series) String() string {
	if len(s) == 0 {
		return "-"
	}
	sorted, quarter := slices.Sorted(slices.Values(s)), len(s)/4
	if low, high := number(sorted[quarter]), number(sorted[len(s)-1-quarter]); low != high {
		return fmt.Sprintf("%s (%s–%s)", number(median(s)), low, high)
	}
	return number(median(s))
}
