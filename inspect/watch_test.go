package inspect

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRenewalThatReordersPermitsIsNoChange(t *testing.T) {
	before := Info{Permits: []Permit{{ID: "a"}, {ID: "b"}}}
	require.True(t, same(before, Info{Permits: []Permit{{ID: "b"}, {ID: "a"}}}))
	require.False(t, same(before, Info{Permits: []Permit{{ID: "b"}, {ID: "c"}}}))
}
