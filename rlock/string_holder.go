package rlock

import (
	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
)

// stringsKind describes a Lock whose name other libraries may hold as a string. See holdfast.WithStringLocks.
var stringsKind = func() *lock.Kind {
	const primary, guard = "string_primary.lua", "string_holder.lua"
	k := plainKindOf(plainScripts{
		acquire:  lock.LoadQueued(lua, primary, "acquire_string.lua", "acquire.lua"),
		release:  lock.LoadQueued(lua, primary, guard, "release.lua"),
		update:   script.Load(lua, primary, guard, "lib_holder.lua", "update.lua"),
		force:    script.Load(lua, primary, guard, "lib_holder.lua", "force.lua"),
		transfer: script.Load(lua, primary, guard, "lib_holder.lua", "transfer.lua"),
		holders:  script.Load(lua, guard, "lib_holder.lua", "holders.lua"),
	})
	k.HeldQuery, k.SharesWithStrings = nil, true
	return k
}()

// plainKindFor returns the kind of a client's plain locks.
func plainKindFor(s *core.Services) *lock.Kind {
	if s.StringLocks {
		return stringsKind
	}
	return plainKind
}
