// Package object is the base of all primitives: a name, its key, validation and reads. For primitives other than
// locks it also runs mutations, and acquisitions that are undone if their caller cancels.
package object

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Object is a named primitive in Redis. It keeps no state, so Objects with the same name are interchangeable.
type Object struct {
	Svc       *core.Services
	HasLeases bool // what its callers acquire expires by itself
	name, key string
	err       error // why the name is invalid; every call returns it

	target       *numbered.Target // see SetOperations
	badValueText string
}

// New returns an object. It sends nothing. It copies name, whose bytes the user may reuse, so a primitive must keep
// only Name and RedisKey.
func New(s *core.Services, name string) *Object { return new(Make(s, name)) }

// Make is New for an object that is part of another value.
func Make(s *core.Services, name string) Object {
	name = strings.Clone(name)
	key, err := s.Key(name)
	if err == nil {
		s.Notify.Setup.CheckName(name, key)
	}
	return Object{Svc: s, name: name, key: key, err: err}
}

// WithKey returns an object with the same name and another key. badValueText is as for SetOperations.
func (o *Object) WithKey(key, badValueText string) *Object {
	return &Object{Svc: o.Svc, name: o.name, key: key, err: o.err, badValueText: badValueText}
}

// Name returns the name that the object was created with.
func (o *Object) Name() string { return o.name }

// RedisKey returns the object's key in Redis.
func (o *Object) RedisKey() string { return o.key }

// SetInvalid makes every call return err, for primitives with their own rules for names. It has no effect if err
// is nil or the name is already invalid.
func (o *Object) SetInvalid(err error) { o.err = cmp.Or(o.err, err) }

// Validate returns ErrInvalid if the name is invalid or ctx is nil. op names the call in errors.
func (o *Object) Validate(ctx context.Context, op string) error {
	if o.err == nil && ctx == nil {
		return core.ErrNilContext(op, o.name)
	}
	return o.err
}

// ValidateOpen is like Validate, and also returns ErrClosed after Close.
func (o *Object) ValidateOpen(ctx context.Context, op string) error {
	err := o.Validate(ctx, op)
	if err == nil && o.Svc.Tasks.Context().Err() != nil {
		return fmt.Errorf("%w: %s %s", errs.ErrClosed, op, errs.Quote(o.name))
	}
	return err
}

// ValidateAcquire is ValidateOpen for an acquisition, which also fails once a go-redis hook has changed a key.
func (o *Object) ValidateAcquire(ctx context.Context, op string) error {
	return cmp.Or(o.ValidateOpen(ctx, op), o.Svc.Runner.ChangedKey())
}

// Invalid returns the ErrInvalid of a call with a bad argument.
func (o *Object) Invalid(op, format string, args ...any) error {
	return errs.Invalid("%s %s: %s", op, errs.Quote(o.name), fmt.Sprintf(format, args...))
}

// BadValueError returns the error for a key that has the right type but an unusable value.
func (o *Object) BadValueError(ctx context.Context) error {
	return o.Svc.InvalidKey(ctx, o.name, o.key, o.badValueText)
}

// badValuePrefix starts the error of a script that found the right type but an unusable value. A description of
// the value follows it.
const badValuePrefix = "WRONGTYPE holdfast: "

// WrongTypeError returns the error for a key that holds something else. err is the WRONGTYPE error, or nil for a
// hash with another layout. Such a hash may be a held lock of another kind, so the text warns against deleting it.
func (o *Object) WrongTypeError(ctx context.Context, err error) error {
	found := ""
	if err == nil {
		found = "a hash of another kind: either a different kind of lock, which may be held, or application data"
	} else if _, text, ok := strings.Cut(err.Error(), badValuePrefix); ok {
		found, _, _ = strings.Cut(text, " script:") // Redis 7 appends the location
	}
	return o.Svc.InvalidKey(ctx, o.name, o.key, found)
}
