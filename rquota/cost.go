package rquota

import (
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Amount is what a call costs under one limit. Create an Amount with [Cost].
type Amount struct {
	limit string
	n     int64
}

// Cost says that a call costs n under the limit with the given name. n may be 0, but not negative.
func Cost(limit string, n int64) Amount { return Amount{strings.Clone(limit), n} }

// setCosts stores the amounts in costs, which has one element for each limit.
func (q *Quota) setCosts(op string, costs []int64, amounts []Amount) error {
	for i, c := range amounts {
		at := indexOf(q.limits, c.limit)
		switch {
		case at < 0:
			return q.obj.Invalid(op, "it has no limit %s; pass Cost the name of one of its limits", errs.Quote(c.limit))
		case c.n < 0 || c.n > maxAmount:
			return q.obj.Invalid(op, "the cost of %s is %d; it must be between 0 and %d", errs.Quote(c.limit), c.n, int64(maxAmount))
		case slices.ContainsFunc(amounts[:i], func(earlier Amount) bool { return earlier.limit == c.limit }):
			return q.obj.Invalid(op, "%s has two costs; pass their sum", errs.Quote(c.limit))
		}
		costs[at] = c.n
	}
	return nil
}

// costsOf returns what a call costs under each limit, or ErrInvalid if that can never fit.
func (q *Quota) costsOf(amounts []Amount) ([]int64, error) {
	costs := slices.Repeat([]int64{1}, len(q.limits))
	if err := q.setCosts(opAcquire, costs, amounts); err != nil {
		return nil, err
	}
	for i, l := range q.limits {
		if costs[i] > l.burst {
			return nil, q.obj.Invalid(opAcquire, "the cost of %s is %d, but at most %d can pass at once; split the work, or raise the limit or its burst",
				errs.Quote(l.name), costs[i], l.burst)
		}
	}
	return costs, nil
}
