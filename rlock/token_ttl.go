package rlock

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// tokenExpiry says which keys of a fenced lock expire, and when. See holdfast.WithTokenTTL.
type tokenExpiry struct {
	keep    time.Duration // how long they outlive the lock
	changes string        // label of a private key that expires with the token; empty if there is none
}

// expiringKinds maps each tokenExpiry to its kind. There is one for each, because kinds are compared by address.
var expiringKinds sync.Map

// kind returns the kind of fenced lock whose every change of the lock's TTL also moves the expiry of the token.
func (x tokenExpiry) kind() *lock.Kind {
	shared, ok := expiringKinds.Load(x)
	if !ok {
		k := *fencedKind
		k.Acquire = acquireFenced(x.keep)
		k.Update = x.after(k.Update, updateWithTokenScript)
		k.Release = x.after(k.Release, releaseWithTokenScript)
		k.ForceRelease = x.after(k.ForceRelease, forceWithTokenScript)
		k.Transfer = x.after(k.Transfer, transferWithTokenScript)
		k.Renewal = &lease.Renewal{Call: func(locks, fields []string, d time.Duration) script.Call {
			call := fencedKind.Renewal.Call(locks, fields, d)
			if d == lease.CheckOnly {
				return call
			}
			return call.Extended(renewWithTokenScript, x.args(locks...)...)
		}}
		shared, _ = expiringKinds.LoadOrStore(x, &k)
	}
	return shared.(*lock.Kind)
}

// after returns command with its script replaced by s, which is the result of withToken for that script.
func (x tokenExpiry) after(command func(lock.Args) script.Call, s *script.Script) func(lock.Args) script.Call {
	return func(a lock.Args) script.Call { return command(a).Extended(s, x.args(a.Key)...) }
}

// args returns the arguments that token_ttl.lua adds to those of its command.
func (x tokenExpiry) args(locks ...string) []any {
	argv := make([]any, 0, 2*len(locks)+1)
	for _, key := range locks {
		changes := ""
		if x.changes != "" {
			changes = keys.Private(key, x.changes)
		}
		argv = append(argv, tokenKey(key), changes)
	}
	return append(argv, x.keep.Milliseconds())
}

// withToken returns s as the command of token_ttl.lua.
func withToken(s *script.Script) *script.Script {
	return script.New(s.Name()+" in token_ttl.lua",
		"local function command(ARGV)\n"+s.Source()+"end\n"+script.Read(lua, "lib_token.lua", "token_ttl.lua"))
}

var (
	updateWithTokenScript   = withToken(updateScript)
	releaseWithTokenScript  = withToken(releaseScript)
	forceWithTokenScript    = withToken(forceScript)
	transferWithTokenScript = withToken(transferScript)
	renewWithTokenScript    = withToken(renewScript)
)
