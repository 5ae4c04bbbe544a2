package rlimiter

import (
	"crypto/rand"
	"embed"
	"encoding/binary"

	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
)

// One function per operation: the places of KEYS and ARGV are known here alone.

//go:embed *.lua
var lua embed.FS

var (
	limiterScript   = numbered.NewScript("limiter.lua", script.Read(lua, "window.lua", "acquire.lua", "undo.lua", "release.lua", "rate.lua", "expire.lua", "delete.lua"))
	availableScript = script.Load(lua, "window.lua", "available.lua")
)

// newMember makes up what a grant of n permits is called in the sorted set: Lua's struct
// format Bc0I.
func newMember(n int64) string {
	b := make([]byte, 17, 21)
	b[0] = 16
	_, _ = rand.Read(b[1:])                                       // never fails: it aborts the program instead
	return string(binary.LittleEndian.AppendUint32(b, uint32(n))) //nolint:gosec // checked: at most 32 bits
}

func (l *Limiter) take(n int64, member string) object.Step {
	return object.Step{Do: "acquire", Args: append([]any{n, member}, l.initial...)}
}

func (l *Limiter) untake(member string) object.Step {
	return object.Step{Do: "undo", Args: []any{member}}
}

func (l *Limiter) giveBack(n int64) object.Step {
	return object.Step{Do: "release", Args: []any{n}}
}

func (l *Limiter) setRate(how string, c Config) object.Step {
	return object.Step{Do: "rate", Args: []any{how, c.Rate, c.Interval.Milliseconds(), int(c.Kind), c.KeepAlive.Milliseconds()}}
}

func (l *Limiter) expire(ms int64) object.Step {
	return object.Step{Do: "expire", Args: []any{ms}}
}

func (l *Limiter) remove() object.Step { return object.Step{Do: "delete"} }

func (l *Limiter) look() script.Call {
	return script.NewCall(availableScript, append([]string{l.o.RedisKey(), l.o.RedisKey()}, l.window...))
}
