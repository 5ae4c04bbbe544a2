package compare

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A price is a loss that the next release accepts.
type price struct {
	release string // a prefix of the hash of the release with which it was compared
	load    string // as in the printed table
	group   group
	// figures are the medians that the group was measured to get. They take the place of the release's figures.
	figures figures
	reason  string
}

type priceList []price

// prices is emptied at each release.
var prices = priceList{
	{
		release: "0efede42", load: "plain,3,no-channels,1workers-10ms,TryLock", group: guestCalls,
		figures: figures{served: 26, grants: 12, wait: 2 * ms},
		reason:  "with quicker polls, a saturated name is idle less",
	},
	{
		release: "0efede42", load: "expirable,30,no-channels,1workers-10ms,10permits,Wait100ms", group: crowd,
		figures: figures{served: 100, grants: 155, wait: 179 * ms},
		reason:  "with quicker polls, ten saturated permits grant less",
	},
	{
		release: "0efede42", load: "expirable,30,no-channels,1workers-10ms,10permits,Wait100ms", group: guestCalls,
		figures: figures{served: 90, grants: 23, wait: 76 * ms},
		reason:  "ten saturated permits grant less, so their queue takes longer",
	},
}

// find returns the price that applies to a group in a comparison with a release, or nil.
func (list priceList) find(release string, l load, of group) *price {
	i := slices.IndexFunc(list, func(p price) bool {
		return strings.HasPrefix(release, p.release) && p.load == l.String() && p.group == of
	})
	if i < 0 {
		return nil
	}
	return &list[i]
}

func TestPriceAppliesOnlyToItsReleaseGroupAndFigures(t *testing.T) {
	list := priceList{{release: "abc", load: loads[0].String(), group: everyone, figures: figures{served: 70}}}
	outcomeOf := func(release string, l load, of group, served float64) outcome {
		result, _ := row{price: list.find(release, l, of), before: serving(90), after: serving(served)}.judge()
		return result
	}
	require.Equal(t, notWorse, outcomeOf("abcdef", loads[0], everyone, 90))
	require.Equal(t, accepted, outcomeOf("abcdef", loads[0], everyone, 68))
	require.Equal(t, worse, outcomeOf("abcdef", loads[0], everyone, 65))
	require.Equal(t, worse, outcomeOf("def", loads[0], everyone, 70))
	require.Equal(t, worse, outcomeOf("abcdef", loads[1], everyone, 70))
	require.Equal(t, worse, outcomeOf("abcdef", loads[0], readers, 70))
}
