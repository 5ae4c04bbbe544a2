package sched

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyFourOrFiveNumbersAreAStatus(t *testing.T) {
	require.Equal(t, Status{Place: 3, OfferEnds: 4 * ms, CheckIn: 5 * ms, ListenIn: 6 * ms}, ParseStatus("3,4,5,6"))
	require.Equal(t, Status{Place: 2, DueIn: 7 * ms}, ParseStatus("2,0,0,0,7"))
	require.Equal(t, Status{Place: 2, Arrival: epoch, DueIn: 7 * ms}, ParseStatus("2@1700000000000,0,0,0,7"))
	require.Equal(t, Status{Place: Front, Arrival: epoch, IsUnpublished: true}, ParseStatus("!1@1700000000000,0,0,0"))
	require.Equal(t, Status{Place: 2, HasSilentRival: true}, ParseStatus("?2,0,0,0"))
	require.Equal(t, Status{Place: Denied}, ParseStatus("-1,0,0,0"))
	for _, text := range []string{"", "1", "1,2,3", "1,2,3,x", "1@x,2,3,4", "1,2@3,4,5", "1,2,3,99999999999999", "client:go:1"} {
		require.Zero(t, ParseStatus(text), "%q", text)
	}
}
