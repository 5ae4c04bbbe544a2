package hold

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A new field of Options fails this test until it is set in group, and in member if ForMember passes it on.
func TestForMemberHandlesEveryField(t *testing.T) {
	group := Options{
		Wait:            time.Second,
		WaitSet:         true,
		Lease:           time.Minute,
		LeaseSet:        true,
		MinHold:         time.Hour,
		MinHoldDeferred: true,
		MaxHold:         time.Hour,
		Inner:           true,
		KeepsBatches:    true,
		Unreported:      true,
		Role:            Standing,
		Majority:        &Majority{},
		CallSite:        1,
		UseBy:           time.Now(),
		CallEnd:         time.Unix(1, 0),
		CallBegan:       time.Unix(0, 1),
		Continues:       true,
		NeedsGrace:      true,
		FirstHoldID:     7,
		GivenLease:      time.Minute,
		GivenMinHold:    time.Hour,
	}
	member := Options{
		Lease:           time.Minute,
		LeaseSet:        true,
		MinHold:         time.Hour,
		MinHoldDeferred: true,
		Inner:           true,
		KeepsBatches:    true,
		Unreported:      true,
		Role:            Standing,
		CallSite:        1,
		CallEnd:         time.Unix(1, 0),
		CallBegan:       time.Unix(0, 1),
		FirstHoldID:     7,
	}
	fields := reflect.ValueOf(group)
	for _, f := range reflect.VisibleFields(fields.Type()) {
		require.False(t, fields.FieldByIndex(f.Index).IsZero(), "handle Options.%s in ForMember, and set it in this test", f.Name)
	}
	require.Equal(t, member, *Apply(&Options{}, group.ForMember()))
}

func TestForMemberDefersTheMinimumHoldTime(t *testing.T) {
	group := Options{MinHold: time.Hour}
	require.Equal(t, Options{MinHold: time.Hour, MinHoldDeferred: true}, *Apply(&Options{}, group.ForMember()))
}

func TestForMemberOmitsUnsetOptions(t *testing.T) {
	var group Options
	require.Zero(t, *Apply(&Options{}, group.ForMember()))
}

// Members append to the result concurrently, so they must not share spare capacity.
func TestForMemberLeavesNoSpareCapacity(t *testing.T) {
	group := Options{Lease: time.Minute, LeaseSet: true, MinHold: time.Hour}
	opts := group.ForMember()
	require.Equal(t, len(opts), cap(opts))
}
