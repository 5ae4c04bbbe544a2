package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestGapBeforeABatch(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		state gapState
		want  time.Duration
	}{
		"few are in flight":               {gapState{spaced: 3, spacing: ms}, 0},
		"more are spread":                 {gapState{spaced: 4, spacing: ms}, ms},
		"few with TLS":                    {gapState{spaced: 1, spacing: ms, hasTLS: true}, 0},
		"more with TLS":                   {gapState{spaced: 2, spacing: ms, hasTLS: true}, ms},
		"few nearby":                      {gapState{spaced: 1, spacing: ms, isNear: true}, 0},
		"more nearby":                     {gapState{spaced: 2, spacing: ms, isNear: true}, ms},
		"the last of a round trip":        {gapState{spaced: 7, spacing: ms, silence: time.Second}, ms},
		"the replies are overdue":         {gapState{spaced: 8, spacing: ms, silence: 10 * ms}, 20 * ms},
		"the server stalls":               {gapState{spaced: 8, spacing: ms, silence: 100 * ms}, 50 * ms},
		"the server hangs":                {gapState{spaced: 8, spacing: ms, silence: time.Minute}, 100 * ms},
		"the server is far away":          {gapState{spaced: 8, spacing: 200 * ms, silence: time.Minute}, 200 * ms},
		"a full batch gains nothing":      {gapState{spaced: 15, spacing: ms, isFull: true}, 0},
		"but needs no further connection": {gapState{spaced: 16, spacing: ms, isFull: true}, 20 * ms},
		"the client is closed":            {gapState{spaced: 100, spacing: ms, isClosed: true}, 0},
	} {
		assert.Equal(t, c.want, c.state.gap(), name)
	}
}

func TestServerIsNearWhileItsUnloadedRoundTripIsShort(t *testing.T) {
	const near, far = nearLink / 5, 4 * nearLink
	c := classState{callers: minBusyCallers}
	assert.False(t, c.isNear(), "before any reply")
	c.recordRoundTrip(10*far, true) // it includes connecting
	c.recordRoundTrip(near, false)
	assert.True(t, c.isNear(), "one prompt reply proves it")
	assert.False(t, (&classState{distance: near, callers: 4}).isNear(), "a few callers would only wait for the gap")
	for range 100 {
		c.recordRoundTrip(far, false)
	}
	c.recordRoundTrip(10*far, true)
	assert.True(t, c.isNear(), "neither load nor one slow reply is distance")
	c.recordRoundTrip(far, true)
	c.recordRoundTrip(far, true)
	assert.False(t, c.isNear(), "the server has moved away")
}
