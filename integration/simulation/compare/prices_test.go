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
var prices = priceList{}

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
