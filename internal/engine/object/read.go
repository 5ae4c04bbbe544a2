package object

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Read runs a query. It returns early if ctx is canceled.
//
// Errors:
//   - ErrInvalid if validation fails or the key holds something else.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error.
func (o *Object) Read(ctx context.Context, op string, q script.Query) (script.Value, error) {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return script.Value{}, err
	}
	value, err := o.Svc.Read(ctx, q)
	if err != nil && ctx.Err() != nil {
		err = errs.WithLastError(err, o.Svc.Runner.Server(o.key).Err())
	}
	return value, o.failure(ctx, op, err)
}

// KeyExists reports whether the object's key exists. Errors are as for Read.
func (o *Object) KeyExists(ctx context.Context, op string) (bool, error) {
	value, err := o.Read(ctx, op, script.NewQuery(script.Exists, o.key))
	return value.N > 0, err
}

// Number returns the integer stored at the object's key, or ifMissing if the key is missing. Errors are as for Read.
func (o *Object) Number(ctx context.Context, op string, ifMissing int64) (int64, error) {
	value, err := o.Read(ctx, op, script.NewQuery(script.Get, o.key))
	switch {
	case err != nil:
		return 0, err
	case value.IsNil:
		return ifMissing, nil
	}
	return o.ParseNumber(ctx, value.Text)
}

// ParseNumber parses a value of the object's key. It returns ErrInvalid if the value is not an integer.
func (o *Object) ParseNumber(ctx context.Context, text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, o.Svc.InvalidKey(ctx, o.name, o.key, fmt.Sprintf("%s: %.20q", o.badValueText, text))
	}
	return n, nil
}

// ReadScript runs a script that is safe to repeat, and retries until it gets a reply, ctx is canceled or the deadline passes.
// Errors are as for Read.
func (o *Object) ReadScript(ctx context.Context, op string, deadline time.Time, call script.Call) (script.Reply, error) {
	if err := o.ValidateOpen(ctx, op); err != nil {
		return script.Reply{}, err
	}
	reply := o.Svc.Runner.Do(ctx, deadline, call)
	return reply, o.failure(ctx, op, reply.Err)
}

// failure returns the error of a call whose command failed with err, or nil if err is nil.
func (o *Object) failure(ctx context.Context, op string, err error) error {
	switch {
	case err == nil:
		return nil
	case script.IsWrongType(err):
		return o.WrongTypeError(ctx, err)
	}
	return fmt.Errorf("holdfast: %s %s: %w", op, errs.Quote(o.name), err)
}
