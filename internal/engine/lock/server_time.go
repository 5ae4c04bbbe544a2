package lock

import "time"

// serverMillis is a time on the server's clock, in milliseconds since 1970. Zero means none.
type serverMillis int64

func (t serverMillis) add(d time.Duration) serverMillis { return t + serverMillis(d.Milliseconds()) }

func (t serverMillis) sub(u serverMillis) time.Duration { return time.Duration(t-u) * time.Millisecond }

// serverTime estimates the server's clock at a local time. Before the first reply it assumes that the clocks
// agree. If the server is ahead, it replies codeDeadlinePassed and the command is retried.
func (e *entry) serverTime(at time.Time) serverMillis {
	ms, _ := e.svc.Runner.Clocks.At(e.id.key, at)
	return serverMillis(ms)
}

// untilServerTime returns the duration from now until t, or 0 if t is zero.
func (e *entry) untilServerTime(now time.Time, t serverMillis) time.Duration {
	if t == 0 {
		return 0
	}
	return t.sub(e.serverTime(now))
}
