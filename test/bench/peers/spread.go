package main

import (
	"fmt"
	"math"
	"slices"
)

const (
	// leastRounds is how many rounds a verdict needs. With that many, chance separates the spreads of two equal
	// contestants in 3 of 100 comparisons, and with nine rounds in 3 of 1,000.
	leastRounds = 7
	// singleRunLead is the least factor that counts as a lead between single runs. Those of equal work differ by up to a third.
	singleRunLead = 1.5
)

// series is the values of one figure, one for each round.
type series []float64

// spread returns the lowest and the highest value. With enough rounds it leaves out one at each end.
func (r series) spread() (low, high float64) {
	sorted := slices.Sorted(slices.Values(r))
	if len(r) >= leastRounds {
		sorted = sorted[1 : len(r)-1]
	}
	return sorted[0], sorted[len(sorted)-1]
}

func (r series) overlaps(other series) bool {
	low, high := r.spread()
	otherLow, otherHigh := other.spread()
	return low <= otherHigh && otherLow <= high
}

// String returns the median, and the spread if it shows in three digits.
func (r series) String() string {
	if low, high := r.spread(); number(low) != number(high) {
		return fmt.Sprintf("%s (%s–%s)", number(median(r)), number(low), number(high))
	}
	return number(median(r))
}

// leader names the library that is ahead by more than the factor least, given how many times better holdfast is than its rival.
func leader(ratio, least float64, rival string) string {
	name := "holdfast"
	if ratio < 1 {
		name, ratio = rival, 1/ratio
	}
	switch {
	case math.IsInf(ratio, 1):
		return name
	case ratio > least:
		return fmt.Sprintf("%s: %.1f times", name, ratio)
	}
	return "none"
}
