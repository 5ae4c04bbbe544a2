package dial

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAckTimerExpiresOnlyIfTheLatestWriteIsUnacknowledged(t *testing.T) {
	for _, isUnacked := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a := &ackTimer{timeout: time.Second, hasUnacked: func() bool { return isUnacked }, onDead: func() {}}
			for range 2 {
				a.restart()
				a.check() // as a timer does that has fired just before the write
				time.Sleep(time.Second - time.Nanosecond)
			}
			synctest.Wait()
			require.False(t, a.hasExpired())
			synctest.Sleep(time.Nanosecond)
			require.Equal(t, isUnacked, a.hasExpired())
		})
	}
}

func TestStoppedAckTimerNeverExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &ackTimer{timeout: time.Second, hasUnacked: func() bool { return true }, onDead: func() {}}
		a.restart()
		a.stop()
		a.restart()
		time.Sleep(time.Minute)
		a.check() // as a timer does that has fired just before stop
		require.False(t, a.hasExpired())
	})
}
