package rlock

// Resumes reports whether kind is the handle kind of an exclusive lock: "lock", "fenced", "spin" or "fair".
//
// Deprecated: Call Client.Resume, which accepts the handle of any kind of lock.
func Resumes(kind string) bool { return Kind(kind) != nil }
