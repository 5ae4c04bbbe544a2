package timeouts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// TestHowLongAConnectionAwaitsAReply of the simulation measures what these values lead to.

var defaults = Options{Command: 3 * time.Second, Lease: 30 * time.Second}

const overdue = 1500 * time.Millisecond

func TestOnlyAKernelWithoutAcksIsBlamed(t *testing.T) {
	chosen := defaults
	chosen.HasCommand = true
	assert.Equal(t, Set{Overdue: overdue, Socket: overdue, LacksAcks: true}, ForOpen(defaults, Connection{HasTLS: true}))
	assert.Equal(t, Set{Overdue: overdue, Socket: overdue}, ForOpen(chosen, Connection{HasTLS: true}))
	assert.Equal(t, Set{Overdue: overdue, Socket: overdue}, ForOpen(defaults, Connection{}))
	assert.Equal(t, Set{Overdue: overdue, Socket: DefaultStall, Stall: DefaultStall}, ForOpen(defaults, Connection{HasTLS: true, SeesAcks: true}))
}

func TestWhenDiagnoseFails(t *testing.T) {
	patient := defaults
	patient.Command = 10 * time.Second
	for name, c := range map[string]struct {
		set  Set
		want time.Duration
	}{
		"Open":                    {ForOpen(defaults, Connection{}), overdue},
		"TLS":                     {ForOpen(defaults, Connection{HasTLS: true, SeesAcks: true}), overdue},
		"a short read_timeout":    {ForOpen(defaults, Connection{ReadTimeout: time.Second}), time.Second},
		"a long read_timeout":     {ForOpen(defaults, Connection{ReadTimeout: time.Minute}), overdue},
		"no read_timeout":         {ForOpen(defaults, Connection{ReadTimeout: -1}), overdue},
		"a long command timeout":  {ForOpen(patient, Connection{}), 5 * time.Second},
		"Dial":                    {ForNew(defaults, 5*time.Second, true), overdue},
		"the default of go-redis": {ForNew(defaults, 5*time.Second, false), 5 * time.Second},
		"an opaque wrapper":       {ForNew(defaults, 0, false), overdue},
	} {
		assert.Equal(t, c.want, c.set.Unavailable(), name)
	}
}
