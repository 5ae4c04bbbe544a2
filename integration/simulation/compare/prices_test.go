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
var prices = []price{}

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
