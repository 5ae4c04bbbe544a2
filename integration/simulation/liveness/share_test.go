package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// checkShare reports a client that waits continuously and gets less than a quarter of an equal share, or of its share of
// the waiting callers if that is less. Calls that don't wait take no turn, and aren't counted.
func checkShare(h *history) error {
	calls := slices.DeleteFunc(slices.Clone(h.calls), (*call).doesNotWait)
	if h.kind.family == semaphores && slices.ContainsFunc(calls, func(c *call) bool { return c.size != calls[0].size }) {
		return nil // a semaphore skips the requests that don't fit
	}
	if h.kind.name == "fair" {
		return nil // it serves callers in order, whatever their clients
	}
	for client := range h.clients {
		for _, period := range h.busy(calls, client) {
			for _, part := range h.live(client, period[0], period[1]) {
				if err := h.checkShareIn(calls, client, part[0], part[1]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkShareIn judges a period and its halves, as long as 8 grants are expected, and every client can have two time slices.
func (h *history) checkShareIn(calls []*call, client int, from, to time.Duration) error {
	slice := min(max(20*h.roundTrip(), 10*ms), 200*ms)
	got, expected := share(calls, client, from, to)
	switch {
	case expected < 8 || to-from < 2*time.Duration(len(h.clients))*slice:
		return nil
	case float64(got) < expected/4:
		return fmt.Errorf("client %d waits from %v to %v, and gets %d grants where %.0f are its share", client, from, to, got, expected)
	}
	middle := (from + to) / 2
	return cmp.Or(h.checkShareIn(calls, client, from, middle), h.checkShareIn(calls, client, middle, to))
}

// busy returns the periods in which a client always has a call that waits or works. A client loses its place when its
// last caller gives up, even if the next one comes at once.
func (h *history) busy(calls []*call, client int) (periods [][2]time.Duration) {
	for _, c := range calls {
		if c.client != client {
			continue
		}
		end := max(c.end, c.released)
		if !c.granted() {
			end--
		}
		if last := len(periods) - 1; last >= 0 && c.start <= periods[last][1] {
			periods[last][1] = max(periods[last][1], end)
		} else {
			periods = append(periods, [2]time.Duration{c.start, end})
		}
	}
	return periods
}

// share returns the grants of a client in a period, and how many are its share.
func share(calls []*call, client int, from, to time.Duration) (got int, expected float64) {
	waited := map[int]time.Duration{}
	var grants int
	var allWaited time.Duration
	for _, c := range calls {
		if c.end < from || c.start > to {
			continue
		}
		d := min(c.end, to) - max(c.start, from)
		waited[c.client], allWaited = waited[c.client]+d, allWaited+d
		if c.granted() && c.end <= to {
			if grants++; c.client == client {
				got++
			}
		}
	}
	return got, float64(grants) * min(1/float64(len(waited)), float64(waited[client])/float64(max(allWaited, 1)))
}
