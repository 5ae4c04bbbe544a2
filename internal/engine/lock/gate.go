package lock

import "context"

// This file has the queries of a quorum that waits for one of its members, the gate.

// Holder returns a holder ID that the lock has in Redis, or "" if it is free. It changes nothing, so it doesn't
// disturb the clients that wait.
func (l *Lock) Holder(ctx context.Context) (string, error) {
	holders, isString, err := l.holders(ctx, "query")
	if isString {
		return "another library", nil
	}
	if len(holders) == 0 {
		return "", err
	}
	return holders[0], nil
}

// IsQueuedBehind reports whether this client waits for the lock behind another client. It sends nothing.
func (l *Lock) IsQueuedBehind() bool {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	line := e.lineLocked(lineExclusive)
	return line != nil && line.contender.IsBehind()
}
