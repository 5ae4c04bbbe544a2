// Package result implements Client.Idempotent: it runs an operation under its lock, and stores the result beside
// that lock.
package result

import (
	"context"
	"embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/object"
)

//go:embed *.lua
var lua embed.FS

var (
	loadScript   = lock.LoadForHolder(lua, "load.lua")
	markScript   = lock.LoadForHolder(lua, "mark.lua")
	peekScript   = script.Load(lua, "peek.lua")
	storeScript  = script.Load(lua, "store.lua")
	unmarkScript = script.Load(lua, "unmark.lua")
)

// Key returns the key in Redis of the result with the given name.
func Key(svc *core.Services, name string) string { return resultKey(object.New(svc, name)) }

func resultKey(lock *object.Object) string { return keys.Private(lock.RedisKey(), "result") }

func scriptKeys(lock *object.Object) []string {
	return keys.WithMigrationGuard(lock.RedisKey(), resultKey(lock))
}

// Load returns the stored result, and reports whether there is one. holder is the caller's holder ID, or empty.
// Errors are those of Object.ReadScript, and ErrLost if there is no result and the holder doesn't hold the lock.
//
// If a cluster node without replicas redirects the read, the read doesn't wait for the replicas of its target.
func Load(ctx context.Context, lock *object.Object, holder string) (value []byte, found bool, err error) {
	waits := lock.Svc.Runner.Server(lock.RedisKey()).MayWait()
	call := script.NewCall(loadScript, scriptKeys(lock), holder, waits)
	if waits { // after a failover that loses a replayed result, the operation would run again
		call = call.Replicated(func(val any) bool { _, isResult := val.(string); return isResult })
	} else {
		call = call.ReadOnly()
	}
	call.IsNew, call.OutlastsPause = holder == "", waits
	reply, err := lock.ReadScript(ctx, "read the result of", time.Now().Add(lock.Svc.CommandTimeout), call)
	if err != nil {
		return nil, false, err
	}
	if text, ok := reply.Val.(string); ok {
		return []byte(text), true, nil
	}
	if holder != "" && reply.Int() != 1 {
		return nil, false, &errs.NotHeldError{Name: lock.Name(), Reason: errs.Lost}
	}
	return nil, false, nil
}
