package result

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// ServicesOf returns the services of a *holdfast.Client. Package holdfast sets it, so that package holdfasthttp can
// call Peek without a public method.
var ServicesOf func(client any) *core.Services

// State is how far an operation has got.
type State int

// The states of an operation.
const (
	Absent  State = iota // no result, and the lock is free
	Running              // no result, and the lock is held
	Stored
)

// Status describes an operation.
type Status struct {
	State State
	Label string // of the call that is Running; see WithLabel
	Value []byte // if it is Stored
}

// Peek returns the status of the operation with the given name, without locking it. Errors are those of Object.ReadScript.
func Peek(ctx context.Context, svc *core.Services, name string) (Status, error) {
	lock := object.New(svc, name)
	call := script.NewCall(peekScript, scriptKeys(lock), svc.StringLocks).ReadOnly()
	reply, err := lock.ReadScript(ctx, "read the result of", time.Now().Add(svc.CommandTimeout), call)
	if err != nil {
		return Status{}, err
	}
	if text, ok := reply.Val.(string); ok {
		value, found := []byte(text), true
		if svc.Runner.Server(lock.RedisKey()).MayWait() { // Load makes sure that they have it
			value, found, err = Load(ctx, lock, "")
		}
		if !found {
			return Status{}, err
		}
		return Status{State: Stored, Value: value}, nil
	}
	if holders, _ := reply.Val.([]any); len(holders) > 0 {
		holder, _ := holders[0].(string)
		return Status{State: Running, Label: owner.LabelIn(holder)}, nil
	}
	return Status{}, nil
}

// labelKey is the context key of the label for a name.
type labelKey string

// WithLabel returns a context in which a call of Idempotent with the given name has a label. The label is part of the
// call's holder ID, so it lasts exactly as long as the lock. It must not contain ':' or '+'.
func WithLabel(ctx context.Context, name, label string) context.Context {
	return context.WithValue(ctx, labelKey(name), label)
}

// WithOwner returns a context with a new owner for a call with the given name, so that callers that share an explicit
// owner exclude each other.
func WithOwner(ctx context.Context, name string) context.Context {
	label, _ := ctx.Value(labelKey(name)).(string)
	return owner.WithInner(ctx, owner.NewLabeled(label))
}
