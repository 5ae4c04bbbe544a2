package liveness

import (
	"iter"
	"slices"
	"testing"
)

// shrink returns the smallest history that it finds to fail the same check.
func shrink(t *testing.T, h *history, v *violation) (*history, *violation) {
	for tries, shrunk := 0, true; shrunk; {
		shrunk = false
		for w := range smaller(h.workload) {
			if tries++; tries > *shrinks {
				break
			}
			next := run(t, w)
			if again := check(next); again != nil && again.check == v.check {
				h, v, shrunk = next, again, true
				break
			}
		}
	}
	return h, v
}

// smaller yields variants of a workload: without an event, with fewer requests at its end, or with fewer clients.
func smaller(w *workload) iter.Seq[*workload] {
	return func(yield func(*workload) bool) {
		for i := range w.events {
			v := *w
			if v.events = slices.Delete(slices.Clone(w.events), i, i+1); !yield(&v) {
				return
			}
		}
		without := func(drop func(client int, r request) bool) bool {
			v, dropped := *w, false
			v.clients = slices.Clone(w.clients)
			for i, c := range w.clients {
				v.clients[i].requests = slices.DeleteFunc(slices.Clone(c.requests), func(r request) bool { return drop(i, r) })
				dropped = dropped || len(v.clients[i].requests) < len(c.requests)
			}
			return !dropped || yield(&v)
		}
		if !without(func(_ int, r request) bool { return r.at > w.length/2 }) {
			return
		}
		for n := len(w.clients) / 2; n > 0; n /= 2 {
			for first := 0; first < len(w.clients); first += n {
				if !without(func(client int, _ request) bool { return client >= first && client < first+n }) {
					return
				}
			}
		}
	}
}
