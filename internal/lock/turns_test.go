package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/sched"
)

// releaseAfterSlice is a release at the end of a time slice, by a subscribed client.
func releaseAfterSlice(now time.Time, others int) release {
	return release{others: others, own: ownExpected, sliceEnd: now}
}

func TestYieldLastsForOneReleaseOfEachOtherClient(t *testing.T) {
	const roundTrip = 5 * time.Millisecond
	var turns turns
	now := time.Now()
	turns.onReleased(now, releaseAfterSlice(now, 3), roundTrip)
	turns.onNotified(now) // of its own release
	for range 3 {
		require.Equal(t, minYield+2*roundTrip, turns.until.Sub(now))
		now = now.Add(time.Second)
		turns.onNotified(now)
	}
	require.False(t, turns.isYielding(now))
}

func TestSliceContinuesForACallerThatLocksInALoop(t *testing.T) {
	var turns turns
	now := time.Now()
	end := now.Add(sched.Slice(0))
	for ; now.Before(end); now = now.Add(time.Millisecond) {
		turns.onReleased(now, release{others: 1, sliceEnd: end}, 0)
		require.False(t, turns.isYielding(now))
		require.Equal(t, end, turns.onGranted(now, now.Add(sched.Slice(0)), 0))
	}
	turns.onReleased(now, release{others: 1, sliceEnd: end}, 0)
	require.True(t, turns.isYielding(now))
}

func TestClientDoesNotYieldToItsOwnLingeringSubscription(t *testing.T) {
	var turns turns
	now := time.Now()
	turns.onReleased(now, newRelease(1, nil, now), 0)
	require.True(t, turns.isYielding(now))
	turns.onSubscribed(true)
	require.False(t, turns.isYielding(now))
}

func TestOnlyAWaitThatSawTheLockBusyEndsWithoutAFinalTry(t *testing.T) {
	var turns turns
	now := time.Now()
	turns.onReleased(now, releaseAfterSlice(now, 1), 0)
	require.True(t, turns.deniesFinalTry(now, now.Add(-time.Second), 0))
	require.False(t, turns.deniesFinalTry(now.Add(time.Millisecond), now, 0), "the lock may have been free throughout")
	require.False(t, turns.deniesFinalTry(now.Add(time.Second), now.Add(-time.Second), 0), "a release may have been missed")
}
