package rgroup

import (
	"context"
	"embed"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

//go:embed *.lua
var lua embed.FS

var (
	heartbeatScript = script.Load(lua, "roster.lua", "admission.lua", "heartbeat.lua")
	membersScript   = script.Load(lua, "roster.lua", "members.lua")
)

// key returns the key of the group's hash. The channel that announces changes has the same name.
func (g *Group) key() string { return keys.Private(g.obj.RedisKey(), "group") }

// roster is the live members as 'client list client list …'. See roster.lua.
type roster string

// lists returns the ID of each member's list by its client ID.
func (r roster) lists() map[string]string {
	lists := make(map[string]string)
	for words := strings.Fields(string(r)); len(words) >= 2; words = words[2:] {
		lists[words[0]] = words[1]
	}
	return lists
}

// knownPlan is the stored plan as it was last read. A member reads only its own share.
type knownPlan struct {
	id   string // empty if Redis has none
	plan plan
}

// update applies the plan of a reply. text is empty if the ID is unchanged.
func (k *knownPlan) update(id, text string) error {
	if id == k.id {
		return nil
	}
	p, err := parsePlan(text)
	if err == nil {
		*k = knownPlan{id, p}
	}
	return err
}

// reply is the reply of one of the scripts. It is empty if heartbeat.lua needs the caller's shards.
type reply []any

func (r reply) text(i int) string {
	if i >= len(r) {
		return ""
	}
	text, _ := r[i].(string)
	return text
}

// duration returns a field that is in milliseconds, or fallback if it is missing or negative.
func (r reply) duration(i int, fallback time.Duration) time.Duration {
	if i < len(r) {
		if ms, ok := r[i].(int64); ok && ms >= 0 {
			return time.Duration(ms) * time.Millisecond
		}
	}
	return fallback
}

// send runs one of the scripts. op names the call in errors.
func (g *Group) send(ctx context.Context, op string, call script.Call) (reply, error) {
	r, err := g.obj.WithKey(g.key(), "").ReadScript(ctx, op, time.Now().Add(g.obj.Svc.CommandTimeout), call)
	fields, _ := r.Val.([]any)
	return fields, err
}

// notAGroup returns the error for stored data that can't be parsed.
func (g *Group) notAGroup(op string, cause error) error {
	return fmt.Errorf("%w: %s %s: key %s is not a group; delete it: %w", errs.ErrInvalid, op, errs.Quote(g.Name()), errs.Quote(g.key()), cause)
}
