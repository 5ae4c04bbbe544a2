package holdfast

import "github.com/holdfast-go/holdfast/internal/lock"

// HeldLock is a hold of this process, as Client.Holds lists it. Fields:
//
//	Name string       of the lock
//	Kind string       "lock", "fair", "read", …
//	Owner string      the holder in Redis
//	Since time.Time   when it was granted
//	Where string      file and line of the call that took it
//
// Where is unknown for a call that is itself a go statement. For a job of module schedule it is a
// line of that module.
type HeldLock = lock.HeldLock

// Holds lists the locks that this client holds now, the oldest first: what to look at when a
// call hangs that should not. It asks nobody. Locks of a MultiLock are listed one by one,
// permits aren't.
func (c *Client) Holds() []HeldLock { return lock.Holds(c.services) }
