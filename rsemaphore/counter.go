package rsemaphore

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
)

//go:embed *.lua
var lua embed.FS

// counting makes a script of the operations that both kinds have, and of those in files.
func counting(name string, files ...string) *script.Script {
	return numbered.NewScript(name, script.Read(lua, "number.lua", "add.lua", "set.lua", "expire.lua", "delete.lua")+script.Read(lua, files...))
}

// Answers of the scripts that change a number.
const (
	missing = 0
	done    = 1
	unheard = 2 // done, but PUBLISH was refused
	tooMany = 3
)

// maxPermits is the largest number of permits: what a Lua number holds exactly.
const maxPermits = 1<<53 - 1

// counter is what both kinds of semaphore have in common: a number of free
// permits under the name, and a channel that tells its changes.
type counter struct {
	*object.Object
	channel string
	line    string // where those of this client wait
}

// newCounter makes what is under a name, with the operations of ops. more are further
// keys of theirs.
func newCounter(s *hold.Services, name string, ops *script.Script, more ...string) *counter {
	o := object.New(s, name)
	o.Operates(ops, "a string that is no number of permits", more...)
	return &counter{Object: o, channel: keys.Prefixed("redisson_sc", o.RedisKey()), line: o.RedisKey()}
}

// common is what both kinds of semaphore can do. They embed it: go doc shows its methods as theirs.
type common struct{ c *counter }

// Name is the name that the semaphore was made with.
func (s common) Name() string { return s.c.Name() }

// TrySetPermits sets the number of permits, 0 or more, if it was never set, and
// reports whether it did; 0 counts as set, so that a semaphore all of whose
// permits are taken keeps its number. Errors: ErrInvalid for a bad number or
// name, or if the name holds something else, which stays untouched; ErrUncertain
// if it may have been done but no answer came; ErrUnavailable; ErrDenied;
// ErrClosed; the context's, at once when it ends. Redisson:
// trySetPermits(int).
func (s common) TrySetPermits(ctx context.Context, n int64) (bool, error) { return s.trySet(ctx, n, 0) }

func (s common) trySet(ctx context.Context, n, ttl int64) (bool, error) {
	if err := s.c.count("set the permits of", n, 0); err != nil {
		return false, err
	}
	r, err := s.c.change(ctx, "set the permits of", numbered.Dropped, "set", n, s.c.channel, ttl)
	return r != missing, err
}

// AddPermits raises the number of permits by n, or lowers it if n is negative;
// the number of free ones may fall below 0 then, and as many releases serve
// nobody. Errors: as TrySetPermits. Redisson: addPermits(int).
func (s common) AddPermits(ctx context.Context, n int64) error {
	if err := s.c.count("add permits to", n, -maxPermits-1); err != nil {
		return err
	}
	_, err := s.c.add(ctx, "add permits to", numbered.Dropped, n, false)
	return err
}

// Exists reports whether the name is there: whether the permits were set. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's.
func (s common) Exists(ctx context.Context) (bool, error) {
	n, err := object.Ask(ctx, s.c.Object, "look at", func(ctx context.Context) (int64, error) {
		return s.c.Runner.Redis().Exists(ctx, s.c.RedisKey()).Result()
	})
	return n > 0, err
}

// Expire has the semaphore go after d, a positive time in whole milliseconds,
// rounded up, and reports whether it was there. Permits that have holders go with it: these
// are told at the next renewal. Errors: as TrySetPermits.
func (s common) Expire(ctx context.Context, d time.Duration) (bool, error) {
	ttl, err := s.c.ttl("expire", d)
	if err != nil {
		return false, err
	}
	r, err := s.c.change(ctx, "expire", numbered.Dropped, "expire", ttl)
	return r != missing, err
}

// Delete removes the semaphore and reports whether it was there. Permits that have holders go
// with it: these are told at the next renewal. A caller that waits goes on waiting, until permits are set
// anew. Plain permits that are released after that, also those of a call that was cancelled, come on
// top of the new ones: delete a semaphore when nobody uses it. Errors: as TrySetPermits.
func (s common) Delete(ctx context.Context) (bool, error) {
	r, err := s.c.change(ctx, "delete", numbered.Dropped, "delete")
	return r != missing, err
}

// change has an operation done that returns unheard if nobody could be told.
func (c *counter) change(ctx context.Context, what string, d numbered.Leaving, do string, args ...any) (int64, error) {
	reply, err := c.Do(ctx, what, d, object.Step{Do: do, Args: args})
	if err != nil {
		return 0, err
	}
	c.heard(reply.N == unheard)
	return reply.N, nil
}

// heard wakes the lines of this client where no notification will.
func (c *counter) heard(mute bool) {
	if mute {
		c.Muted(c.RedisKey())
		c.Loop.Freed(c.line)
	}
}

// count refuses a number of permits that makes no sense for what.
func (c *counter) count(what string, n, least int64) error {
	switch {
	case n < least && least > 0:
		return errs.Invalid("%s %s: %d permits: give a number of at least %d", what, errs.Quote(c.Name()), n, least)
	case n < least && least == 0:
		return errs.Invalid("%s %s: %d permits: give 0 or more", what, errs.Quote(c.Name()), n)
	case n > maxPermits || n < -maxPermits:
		return errs.Invalid("%s %s: %d permits: the number doesn't fit into 53 bits", what, errs.Quote(c.Name()), n)
	}
	return nil
}

// ttl refuses a time to live that isn't positive, and returns whole milliseconds.
func (c *counter) ttl(what string, d time.Duration) (int64, error) {
	if d <= 0 {
		return 0, errs.Invalid("%s %s: a time of %v is not positive: to remove it use Delete", what, errs.Quote(c.Name()), d)
	}
	return lease.Round(d).Milliseconds(), nil
}

func (c *counter) add(ctx context.Context, what string, d numbered.Leaving, n int64, ifThere bool) (bool, error) {
	r, err := c.change(ctx, what, d, "add", n, c.channel, ifThere)
	if err == nil && r == tooMany {
		err = errs.Invalid("%s %s: %d more permits and the number would not fit into 53 bits; nothing was changed", what, errs.Quote(c.Name()), n)
	}
	return err == nil && r != missing, err
}

// free reads the number of free permits.
func (c *counter) free(ctx context.Context) (int64, error) {
	return object.Ask(ctx, c.Object, "look at", func(ctx context.Context) (int64, error) {
		text, err := c.Runner.Redis().Get(ctx, c.RedisKey()).Result()
		if errors.Is(err, redis.Nil) {
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		return parseNumber(text)
	})
}

// parseNumber reads a number of permits as the scripts do.
func parseNumber(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, notANumber(fmt.Sprintf("WRONGTYPE holdfast: a string that is no number of permits: %.20q", text))
	}
	return n, nil
}

// notANumber is what a script would have answered for such a value.
type notANumber string

func (e notANumber) Error() string { return string(e) }

// RedisError implements redis.Error.
func (notANumber) RedisError() {}
