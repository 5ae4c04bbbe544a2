package compare

import (
	"slices"
	"strings"
)

// A price is a loss that the next release accepts.
type price struct {
	release string // a prefix of the hash of the release with which it was compared
	load    string
	role    role
	// figures are what the group was measured to get. It is worse only if it also has a loss against these.
	figures figures
	reason  string
}

// prices is emptied at each release.
var prices = []price{
	{
		release: "fa961111", load: "plain,3,no-channels,1workers-10ms,TryLock", role: visitor,
		figures: figures{served: 26, grants: 13, wait: 2 * ms},
		reason:  "with quicker polls, a saturated name is idle less",
	},
	{
		release: "fa961111", load: "expirable,30,no-channels,1workers-10ms,10permits,Wait100ms", role: crowd,
		figures: figures{served: 100, grants: 155, wait: 179 * ms},
		reason:  "with quicker polls, ten saturated permits grant less",
	},
	{
		release: "fa961111", load: "expirable,30,no-channels,1workers-10ms,10permits,Wait100ms", role: visitor,
		figures: figures{served: 91, grants: 23, wait: 77 * ms},
		reason:  "ten saturated permits grant less, so their queue takes longer",
	},
	{
		release: "fa961111", load: "write,3,some-channels,170x2ms,50%reads", role: writers,
		figures: figures{served: 51, grants: 44, wait: usualWait},
		reason:  "the name is saturated, and readers without channels get more read phases, whose end they can't announce",
	},
}

// priceOf returns the price that applies to a group in a comparison with a release.
func priceOf(release string, l load, of role) (_ price, ok bool) {
	i := slices.IndexFunc(prices, func(p price) bool {
		return strings.HasPrefix(release, p.release) && p.load == l.String() && p.role == of
	})
	if i < 0 {
		return price{}, false
	}
	return prices[i], true
}
