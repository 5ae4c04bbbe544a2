package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestPauseBeforeABatch(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		state pauseState
		want  time.Duration
	}{
		"few are in flight":               {pauseState{spaced: 3, spacing: ms}, 0},
		"more are spread":                 {pauseState{spaced: 4, spacing: ms}, ms},
		"few with TLS":                    {pauseState{spaced: 1, spacing: ms, hasTLS: true}, 0},
		"more with TLS":                   {pauseState{spaced: 2, spacing: ms, hasTLS: true}, ms},
		"the last of a round trip":        {pauseState{spaced: 7, spacing: ms, silence: time.Second}, ms},
		"the replies are overdue":         {pauseState{spaced: 8, spacing: ms, silence: 10 * ms}, 20 * ms},
		"the server stalls":               {pauseState{spaced: 8, spacing: ms, silence: 100 * ms}, 50 * ms},
		"the server hangs":                {pauseState{spaced: 8, spacing: ms, silence: time.Minute}, 100 * ms},
		"the server is far away":          {pauseState{spaced: 8, spacing: 200 * ms, silence: time.Minute}, 200 * ms},
		"a full batch gains nothing":      {pauseState{spaced: 15, spacing: ms, isFull: true}, 0},
		"but needs no further connection": {pauseState{spaced: 16, spacing: ms, isFull: true}, 20 * ms},
		"the client is closed":            {pauseState{spaced: 100, spacing: ms, isClosed: true}, 0},
	} {
		assert.Equal(t, c.want, c.state.pause(), name)
	}
}
