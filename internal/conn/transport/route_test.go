package transport

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestChoiceOfARoute(t *testing.T) {
	var (
		single    = route{pool: mainPool, isSingle: true}
		piped     = route{pool: pipelinePool}
		onMain    = route{pool: mainPool}
		borrowed  = route{pool: mainPool, borrows: true}
		newPiped  = route{pool: pipelinePool, opens: true}
		oneIdle   = poolState{open: 1, idle: 1}
		oneInUse  = poolState{open: 1}
		exhausted = poolState{open: 10, isFull: true}
		waits     = routeChoice{waits: true}
		waitsGrow = routeChoice{waits: true, grows: true}
	)
	usual := pools{size: [poolCount]int{10, 10}, total: 20}
	withTLS := pools{size: usual.size, total: usual.total, hasTLS: true}
	small := pools{size: [poolCount]int{2, 0}, total: 2}
	noPipelinePool := poolStates{mainPool: {open: 2, idle: 1, isFull: true}, pipelinePool: {isFull: true}}
	for name, c := range map[string]struct {
		state routeState
		want  routeChoice
	}{
		"the first command opens a connection of the main pool": {
			routeState{maySingle: true, pools: usual}, routeChoice{route: route{pool: mainPool, isSingle: true, opens: true}},
		},
		"with TLS it opens one that batches can use too": {routeState{maySingle: true, pools: withTLS}, routeChoice{route: newPiped}},
		"a pipeline rather borrows a connection of the main pool": {
			routeState{pools: withTLS, free: poolStates{mainPool: oneIdle}}, routeChoice{route: borrowed, grows: true},
		},
		"the first WAIT opens a pipeline's connection": {routeState{class: replicated, pools: usual}, routeChoice{route: newPiped}},
		"a lone command prefers the main pool": {
			routeState{maySingle: true, pools: usual, free: poolStates{oneIdle, oneIdle}}, routeChoice{route: single},
		},
		"followers need a pipeline": {
			routeState{maySingle: true, hasFollowers: true, pools: usual, free: poolStates{oneIdle, oneIdle}}, routeChoice{route: piped},
		},
		"without a pipeline's connection they borrow one": {
			routeState{maySingle: true, hasFollowers: true, pools: usual, free: poolStates{mainPool: oneIdle}}, routeChoice{route: borrowed, grows: true},
		},
		"it rather waits for one that is in use": {
			routeState{maySingle: true, hasFollowers: true, pools: usual, free: poolStates{oneIdle, oneInUse}, using: [poolCount]int{pipelinePool: 1}, inFlight: 1, ofClass: 1},
			waitsGrow,
		},
		"a lone command waits for the main pool's connection": {
			routeState{maySingle: true, pools: usual, free: poolStates{mainPool: oneInUse}, using: [poolCount]int{mainPool: 1}, inFlight: 1, ofClass: 1}, waitsGrow,
		},
		"so does a WAIT": {
			routeState{class: replicated, pools: usual, free: poolStates{mainPool: oneInUse}, using: [poolCount]int{mainPool: 1}, inFlight: 1}, waitsGrow,
		},
		"the application fills the main pool": {
			routeState{maySingle: true, pools: usual, free: poolStates{exhausted, oneIdle}}, routeChoice{route: piped},
		},
		"then the last pipeline's connection is kept": {
			routeState{pools: usual, free: poolStates{exhausted, oneIdle}, inFlight: 9, ofClass: 9}, waits,
		},
		"for a renewal": {
			routeState{isUrgent: true, pools: usual, free: poolStates{exhausted, oneIdle}, inFlight: 9, ofClass: 9}, routeChoice{route: piped},
		},
		"but not for one with WAIT": {
			routeState{class: replicated, isUrgent: true, pools: usual, free: poolStates{exhausted, oneIdle}, inFlight: 9, ofClass: 9}, waits,
		},
		"a full pipeline pool leads to the main pool": {
			routeState{pools: usual, free: poolStates{oneIdle, exhausted}, inFlight: 10, ofClass: 10}, routeChoice{route: onMain},
		},
		"so does a server that refuses connections": {
			routeState{pools: usual, free: poolStates{mainPool: oneIdle}, isFallingBack: true}, routeChoice{route: onMain},
		},
		"unless the attempt costs a handshake": {
			routeState{pools: withTLS, free: poolStates{mainPool: oneIdle}, isFallingBack: true}, routeChoice{route: borrowed, grows: true},
		},
		"no WAIT takes the last connection": {routeState{class: replicated, pools: small, free: noPipelinePool, inFlight: 1, ofClass: 1}, waits},
		"a release does":                    {routeState{maySingle: true, pools: small, free: noPipelinePool, inFlight: 1}, routeChoice{route: single}},
		"every connection is in use":        {routeState{isUrgent: true, pools: usual, inFlight: 20}, waits},
		"a closed client waits for nothing": {routeState{pools: usual, inFlight: 20, isClosed: true}, routeChoice{route: piped}},
	} {
		assert.Equal(t, c.want, c.state.choose(), name)
	}
}
