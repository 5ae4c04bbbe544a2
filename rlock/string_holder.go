package rlock

import (
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// stringsKind describes a Lock whose name other libraries may hold as a string. See holdfast.WithStringLocks.
//
// redsync and SET NX store a lock as a string with a TTL, whereas holdfast stores a hash. The usual scripts fail on a
// string, and the call returns ErrInvalid. This kind runs those scripts behind short prefixes:
//
//   - string_primary.lua starts each script that writes. It fails on a replica, whose string may be stale.
//   - string_holder.lua returns codeString if the key is a string with a TTL, and the usual script then doesn't run. A
//     string without a TTL is still an error.
//   - acquire_string.lua replaces string_holder.lua for an acquire. It also returns the TTL, and keeps the client's
//     ticket in the queue of clients.
//
// renew.lua needs no prefix, because it already treats a key of another type as a lost hold. ForceUnlock leaves a
// string alone, because it removes only holder IDs and a string has none. lock.Kind.SharesWithStrings describes how the
// client waits for such a lock.
//
// No other kind of lock changes. Idempotent, Ensure and RunJob use a plain lock, so they follow the option.
// internal/feature/result/peek.lua has its own check for a string, and package ensure has its own poll interval.
var stringsKind = func() *lock.Kind {
	const primary, guard = "string_primary.lua", "string_holder.lua"
	k := plainKindOf(plainScripts{
		acquire:  lock.LoadQueued(lua, primary, "acquire_string.lua", "acquire.lua"),
		release:  loadRelease(primary, guard, "release.lua"),
		update:   script.Load(lua, primary, guard, "lib_holder.lua", "update.lua"),
		force:    script.Load(lua, primary, guard, "lib_holder.lua", "force.lua"),
		transfer: script.Load(lua, primary, guard, "lib_holder.lua", "transfer.lua"),
		holders:  script.Load(lua, guard, "lib_holder.lua", "holders.lua"),
	})
	k.HeldQuery = nil
	k.SharesWithStrings = true
	return k
}()

// plainKindFor returns the kind of a client's plain locks.
func plainKindFor(s *core.Services) *lock.Kind {
	if s.StringLocks {
		return stringsKind
	}
	return plainKind
}
