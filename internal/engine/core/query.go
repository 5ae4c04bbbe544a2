package core

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Query calls run, which sends read-only commands through the transport and returns its classified errors. Query returns
// early if ctx is canceled, the command timeout passes or the client is closed.
func Query[T any](ctx context.Context, s *Services, run func(context.Context) (T, error)) (T, error) {
	return QueryWithin(ctx, s, s.CommandTimeout, run)
}

// QueryWithin is Query with another timeout.
func QueryWithin[T any](ctx context.Context, s *Services, timeout time.Duration, run func(context.Context) (T, error)) (zero T, _ error) {
	if s.Tasks.Context().Err() != nil {
		return zero, errs.ErrClosed
	}
	bound, cancel := context.WithTimeoutCause(ctx, timeout, script.ErrCommandTimeout)
	defer cancel()
	var val T // must not be read after an early return: run may still write it
	err, finished := task.RunDetachable(s.Tasks, bound.Done(), func() (err error) {
		val, err = run(bound)
		return err
	}, nil)
	switch {
	case finished && err == nil:
		return val, nil
	case !finished || bound.Err() != nil:
		return zero, s.Runner.CanceledError(bound, nil)
	}
	return zero, err
}

// Read is Query for one plain command.
func (s *Services) Read(ctx context.Context, q script.Query) (script.Value, error) {
	return Query(ctx, s, func(ctx context.Context) (script.Value, error) { return s.Runner.Read(ctx, q) })
}

// TypeOf returns the Redis type of a key for an error text, or "" if the query fails.
func (s *Services) TypeOf(ctx context.Context, key string) string {
	value, _ := s.Read(ctx, script.NewQuery(script.Type, key))
	return value.Text
}

// InvalidKey returns the error for a key that holds an unexpected value. found describes the value. If it is
// empty, InvalidKey queries the key's type.
func (s *Services) InvalidKey(ctx context.Context, name, key, found string) error {
	if found == "" {
		found = "a " + cmp.Or(s.TypeOf(ctx, key), "value of another type")
	}
	otherLibrary := ""
	if found == "a string" {
		otherLibrary = ". If it is another library's lock, it needs a TTL, and this client WithStringLocks"
	}
	return errs.Invalid("name %s: the key %s holds %s; it was left untouched. "+
		"Use one kind per name: holdfast inspect %[2]s shows its kind and holders"+otherLibrary,
		errs.Quote(name), errs.Quote(key), found)
}
