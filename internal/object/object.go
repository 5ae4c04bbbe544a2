// Package object is what all primitives have in common, a named key; and what those have that
// are no locks: requests that change it, and acquisitions that go through the wait loop and are
// undone if their caller has left.
package object

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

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

// Invalid makes the ErrInvalid of a call with a bad argument.
func (o *Object) Invalid(what, format string, args ...any) error {
	return errs.Invalid("%s %s: %s", what, errs.Quote(o.name), fmt.Sprintf(format, args...))
}

// NotOurs is the error of a key that holds a value of the right type which can't be ours.
func (o *Object) NotOurs(ctx context.Context) error {
	return o.InvalidKey(ctx, o.name, o.key, o.notOurs)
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

// failure makes the error of a call whose command failed with err. It returns nil for nil.
func (o *Object) failure(ctx context.Context, what string, err error) error {
	switch {
	case err == nil:
		return nil
	case script.IsWrongType(err):
		return o.Foreign(ctx, err)
	}
	return fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(o.name), err)
}

// Ask runs a reading command and leaves it at the end of ctx. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid if the key holds something else,
// ErrClosed, the context's.
func Ask[T any](ctx context.Context, o *Object, what string, run func(context.Context) (T, error)) (val T, err error) {
	if err := o.Check(ctx, what); err != nil {
		return val, err
	}
	val, err = hold.Query(ctx, o.Services, run)
	return val, o.failure(ctx, what, err)
}

// KeyExists reports whether the object's key is there. Errors: as Ask.
func (o *Object) KeyExists(ctx context.Context, what string) (bool, error) {
	n, err := Ask(ctx, o, what, func(ctx context.Context) (int64, error) { return o.Runner.Redis().Exists(ctx, o.key).Result() })
	return n > 0, err
}

// Number reads the number under the object's key: 0 if there is no key. Errors: as Ask.
func (o *Object) Number(ctx context.Context, what string) (int64, error) {
	text, err := Ask(ctx, o, what, func(ctx context.Context) (string, error) {
		text, err := o.Runner.Redis().Get(ctx, o.key).Result()
		if errors.Is(err, redis.Nil) {
			return "0", nil
		}
		return text, err
	})
	if err != nil {
		return 0, err
	}
	return o.ParseNumber(ctx, text)
}

// ParseNumber reads a value of the object's key. It returns ErrInvalid if that is no number.
func (o *Object) ParseNumber(ctx context.Context, text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, o.InvalidKey(ctx, o.name, o.key, fmt.Sprintf("%s: %.20q", o.notOurs, text))
	}
	return n, nil
}

// Look runs a script that changes nothing, until an answer comes, ctx ends or the time given has
// passed. Errors: as Ask.
func (o *Object) Look(ctx context.Context, what string, until time.Time, call script.Call) (script.Reply, error) {
	if err := o.Check(ctx, what); err != nil {
		return script.Reply{}, err
	}
	reply := o.Runner.Do(ctx, until, call)
	return reply, o.failure(ctx, what, reply.Err)
}
