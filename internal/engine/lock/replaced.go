package lock

import (
	"embed"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// DataScript must precede a script that releases a lock. See lib_data.lua.
var DataScript = HolderIDScript + script.Read(lua, "lib_data.lua")

// HolderIDScript defines is_holder.
var HolderIDScript = script.Read(lua, "lib_holder_id.lua")

// LoadForHolder is script.Load for a script that checks whether ARGV[1] holds the plain lock KEYS[1]. It replies 0
// instead of failing if a key of another type has replaced that lock.
func LoadForHolder(files embed.FS, name string) *script.Script {
	return script.New(name, script.Read(lua, "replaced.lua")+script.Read(files, name))
}
