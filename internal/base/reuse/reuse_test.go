package reuse

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type part struct{ state string }

func (p *part) Poison() { p.state = "poisoned" }

func TestLateUseFindsPoisonInQuarantine(t *testing.T) {
	Quarantine()
	var pool Pool[part, *part]
	const uses = 300
	stale := make(map[*part]bool)
	for range uses {
		p := pool.Get()
		p.state = "in use"
		pool.Put(p)
		require.Equal(t, "poisoned", p.state)
		stale[p] = true
	}
	require.GreaterOrEqual(t, len(stale), uses*2/3, "most values are never used again")
}
