package rlatch

import (
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
)

// One function per script: the places of KEYS and ARGV are known here alone.

func (l *Latch) set(n int64) object.Step {
	return object.Step{Do: "set", Args: []any{n, l.channel}}
}

func (l *Latch) countDown() object.Step {
	return object.Step{Do: "countdown", Args: []any{l.channel}}
}

func (l *Latch) remove() object.Step {
	return object.Step{Do: "delete", Args: []any{l.channel}}
}

// look makes the question of one who waits; seen is nil at its first look.
func (l *Latch) look(seen any) script.Call {
	ks, life := []string{l.o.RedisKey(), l.opened}, l.life.Milliseconds()
	if seen == nil {
		return script.NewCall(awaitScript, ks, life)
	}
	return script.NewCall(awaitScript, ks, life, seen)
}
