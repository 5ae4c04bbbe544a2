package result

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Status describes an operation. The zero value means that it has no result and isn't running.
type Status struct {
	IsLocked bool
	Label    string // of the call that has the lock; see Request.Label
	IsStored bool
	Value    []byte // the result or a marker
}

// Peek returns the status of the operation with the given name, without locking it. Errors are those of Object.ReadScript.
func Peek(ctx context.Context, svc *core.Services, name string) (Status, error) {
	lock := object.New(svc, name)
	call := script.NewCall(peekScript, scriptKeys(lock), svc.StringLocks).ReadOnly()
	reply, err := lock.ReadScript(ctx, "read the result of", time.Now().Add(svc.CommandTimeout), call)
	if err != nil {
		return Status{}, err
	}
	parts, _ := reply.Val.([]any)
	if len(parts) != 2 {
		return Status{}, fmt.Errorf("holdfast: read the result of %s: unexpected reply of type %T", errs.Quote(name), reply.Val)
	}
	var status Status
	if holders, _ := parts[1].([]any); len(holders) > 0 {
		holder, _ := holders[0].(string)
		status.IsLocked, status.Label = true, owner.LabelIn(holder)
	}
	if text, ok := parts[0].(string); ok {
		status.Value, status.IsStored = []byte(text), true
		if svc.Runner.Server(lock.RedisKey()).MayWait() { // Load makes sure that the replicas have it
			status.Value, status.IsStored, err = Load(ctx, lock, "")
		}
	}
	return status, err
}
