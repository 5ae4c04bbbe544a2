package core

import (
	"cmp"
	"context"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Query runs a reading command, and leaves it at the end of ctx or of the command timeout.
func Query[T any](ctx context.Context, s *Services, run func(context.Context) (T, error)) (none T, _ error) {
	if s.Tasks.Context().Err() != nil {
		return none, errs.ErrClosed
	}
	bound, cancel := context.WithTimeoutCause(ctx, s.CommandTimeout, script.ErrCommandTimeout)
	defer cancel()
	var val T // not to be read after leaving
	err, stayed := task.RunDetachable(s.Tasks, bound.Done(), func() (err error) {
		val, err = run(bound)
		return err
	}, nil)
	switch {
	case stayed && err == nil:
		return val, nil
	case !stayed || bound.Err() != nil:
		return none, s.Runner.CanceledError(bound, nil)
	}
	return none, script.WrapError(err)
}

// TypeOf returns the type of a key, for the text of an error; "" if Redis doesn't tell.
func (s *Services) TypeOf(ctx context.Context, key string) string {
	t, _ := Query(ctx, s, func(ctx context.Context) (string, error) { return s.Runner.Redis().Type(ctx, key).Result() })
	return t
}

// InvalidKey is the error of a name whose key holds something else than it
// should: what, or if that is empty a value of the type that Redis says.
func (s *Services) InvalidKey(ctx context.Context, name, key, what string) error {
	if what == "" {
		what = "a " + cmp.Or(s.TypeOf(ctx, key), "value of another type")
	}
	return errs.Invalid("name %s: the key %s holds %s; it was left untouched. Use one kind per name: holdfast inspect %[2]s shows its kind and holders",
		errs.Quote(name), errs.Quote(key), what)
}
