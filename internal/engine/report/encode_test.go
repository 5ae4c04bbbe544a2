package report

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// heldFor is a Source with holds of the given ages, by key.
type heldFor map[string][]time.Duration

func (heldFor) ReportWaits(*Snapshot) {}

func (h heldFor) ReportHolds(s *Snapshot) bool {
	var id uint64
	for key, ages := range h {
		for _, age := range ages {
			id++
			s.AddHold(LocalHold{ID: id, Name: key, Key: key, Kind: kindRead, Since: s.Now.Add(-age)})
		}
	}
	return true
}

func TestGroupOfHoldsHasTheAgeOfItsYoungest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := heldFor{
			"one":   {time.Minute},
			"long":  {time.Minute, 9 * time.Second, 3 * time.Second},
			"short": {time.Minute, 200 * time.Millisecond},
			"now":   {time.Minute, 0},
		}
		s, _ := New(Config{Sources: func() []Source { return []Source{source} }}).takeSnapshot()
		written := s.encodeHolds(&part{})
		var read part
		require.NoError(t, json.Unmarshal([]byte(written.value()), &read))
		youngest := make(map[Text]int64)
		for _, h := range read.Holds {
			youngest[h.Key] = h.Youngest
		}
		require.Equal(t, map[Text]int64{"one": 60_000, "long": 3000, "short": 200, "now": 0}, youngest)
	})
}
