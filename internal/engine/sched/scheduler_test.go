package sched

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOffersAreFollowedUpOnceWhenTheyLapse(t *testing.T) {
	offered := Status{OfferEnds: grace, CheckIn: grace}
	for title, c := range map[string]struct {
		key   string
		later Status        // 10 ms after the offer
		want  time.Duration // zero means never
	}{
		"a later command didn't use the queue": {name.Key, Status{}, grace + Rounding},
		"the offer is still there":             {name.Key, Status{Place: 2, OfferEnds: grace - 10*ms}, grace + Rounding},
		"the offer is gone":                    {name.Key, Status{Place: 2}, 0},
		"another key has no offer":             {"other", Status{Place: 2}, grace + Rounding},
		"a later offer lapses first":           {name.Key, Status{OfferEnds: ms, CheckIn: ms}, grace + Rounding},
		"a later command made another offer":   {name.Key, offered, 10*ms + grace + Rounding},
	} {
		t.Run(title, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fixture) {
				var calls, after atomic.Int64
				start := time.Now()
				offer := func() {
					calls.Add(1)
					after.Store(int64(time.Since(start)))
				}
				f.FollowUp(name.Queue(), offered, offer)
				pass(10 * ms)
				f.FollowUp(Queue{key: c.key}, c.later, offer)
				synctest.Sleep(time.Minute)
				require.Equal(t, c.want, time.Duration(after.Load()))
				require.LessOrEqual(t, calls.Load(), int64(1))
			})
		})
	}
}

func TestFollowUpContinuesPastSeveralFrozenClients(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		var offers atomic.Int64
		var offer func()
		offer = func() {
			if offers.Add(1) <= 3 {
				f.FollowUp(name.Queue(), Status{OfferEnds: grace, CheckIn: grace}, offer)
			}
		}
		offer()
		pass(3 * (grace + Rounding))
		require.EqualValues(t, 4, offers.Load())
	})
}

func TestClosedClientFollowsNothingUp(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		f.FollowUp(name.Queue(), Status{OfferEnds: grace, CheckIn: grace}, func() { t.Error("followed up after Close") })
		f.close()
	})
}

func TestDeniedQueueIsReportedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fixture) {
		var denied []string
		f.OnDenied = func(key string) { denied = append(denied, key) }
		f.FollowUp(Queue{key: "allowed"}, Status{Place: Front}, nil)
		f.FollowUp(Queue{key: "first"}, Status{Place: Denied}, nil)
		f.FollowUp(Queue{key: "second"}, Status{Place: Denied}, nil)
		require.Equal(t, []string{"first"}, denied)
	})
}
