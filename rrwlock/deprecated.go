package rrwlock

// Resumes reports whether kind is the handle kind of a read-write lock: "read" or "write".
//
// Deprecated: Call Client.Resume, which accepts the handle of any kind of lock.
func Resumes(kind string) bool { return Kind(kind) != nil }
