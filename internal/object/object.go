// Package object is what all primitives have in common, a named key; and what those have that
// are no locks: requests that change it, and acquisitions that go through the wait loop and are
// undone if their caller has left.
package object

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Object is one named thing in Redis. It has no state of its own: any number of
// them for one name are one thing.
type Object struct {
	*hold.Services
	name, key string
	err       error // of the name, told at the first call

	on      *numbered.Name // see Operates
	notOurs string
}

// New makes an object. It sends nothing.
func New(s *hold.Services, name string) *Object {
	key, err := s.Key(name)
	return &Object{Services: s, name: name, key: key, err: err}
}

// Name is the name that the object was made with.
func (o *Object) Name() string { return o.name }

// RedisKey is the name as it stands in Redis.
func (o *Object) RedisKey() string { return o.key }

// Refuse has every call return err, unless that is nil or the name is bad already: for a
// primitive with rules of its own for names.
func (o *Object) Refuse(err error) {
	if o.err == nil {
		o.err = err
	}
}

// Valid refuses a call with a bad name, or without context.
func (o *Object) Valid(ctx context.Context, what string) error {
	if o.err == nil && ctx == nil {
		return hold.ErrNilContext(what, o.name)
	}
	return o.err
}

// Check refuses a call with a bad name, without context, or after Close.
func (o *Object) Check(ctx context.Context, what string) error {
	err := o.Valid(ctx, what)
	if err == nil && o.Tasks.Context().Err() != nil {
		return fmt.Errorf("%w: %s %s", errs.ErrClosed, what, errs.Quote(o.name))
	}
	return err
}

// foreignMark opens the error of a script that found a value of the right type
// which is nothing of ours: WRONGTYPE holdfast: what it is
const foreignMark = "WRONGTYPE holdfast: "

// Foreign explains a key that holds something else: err says so, or, if it is nil, a hash that isn't
// laid out as this kind of lock. That may well be a lock of another kind, so nobody should remove it for
// the sake of this call.
func (o *Object) Foreign(ctx context.Context, err error) error {
	what := ""
	if err == nil {
		what = "a hash of another kind: another kind of lock, which may be held, or data"
	} else if _, said, ok := strings.Cut(err.Error(), foreignMark); ok {
		what, _, _ = strings.Cut(said, " script:") // Redis 7 adds where it was said
	}
	return o.InvalidKey(ctx, o.name, o.key, what)
}

// Ask runs a reading command and leaves it at the end of ctx. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid if the key holds something else,
// ErrClosed, the context's.
func Ask[T any](ctx context.Context, o *Object, what string, run func(context.Context) (T, error)) (T, error) {
	var zero T
	if err := o.Check(ctx, what); err != nil {
		return zero, err
	}
	val, err := hold.Query(ctx, o.Services, run)
	switch {
	case script.IsWrongType(err):
		return zero, o.Foreign(ctx, err)
	case err != nil:
		return zero, fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(o.name), err)
	}
	return val, nil
}

// Look runs a script that changes nothing, until an answer comes, ctx ends or the time given has
// passed. Errors: as Ask.
func (o *Object) Look(ctx context.Context, what string, until time.Time, call script.Call) (script.Reply, error) {
	if err := o.Check(ctx, what); err != nil {
		return script.Reply{}, err
	}
	reply := o.Runner.Do(ctx, until, call)
	switch {
	case script.IsWrongType(reply.Err):
		return reply, o.Foreign(ctx, reply.Err)
	case reply.Err != nil:
		return reply, fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(o.name), reply.Err)
	}
	return reply, nil
}
