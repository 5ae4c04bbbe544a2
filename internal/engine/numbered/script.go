package numbered

import (
	"embed"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

//go:embed *.lua
var lua embed.FS

var forgetScript = script.Load(lua, "forget.lua")

// NewScript returns a script of clock.lua, record.lua, src and perform.lua. src defines the operations. So does rare, which
// may be empty, and is run only by commands that need one of its operations. Operations that can be pending on one key at
// the same time belong in one script, so that they can share a command.
func NewScript(name, src, rare string) *script.Script {
	rare += script.Read(lua, "undo.lua")
	return script.New(name, script.Read(lua, "clock.lua", "record.lua")+src+script.Module("rare_operations", rare)+script.Read(lua, "perform.lua"))
}

// NewQuery returns a script of clock.lua and src. It has no record, and can share functions with operations.
func NewQuery(name, src string) *script.Script {
	return script.New(name, script.Read(lua, "clock.lua")+src)
}
