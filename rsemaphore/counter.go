package rsemaphore

import (
	"context"
	"embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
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
	unheard = 2 // done, but PUBLISH was refused
	tooMany = 3
)

// maxPermits is the largest number of permits: what a Lua number holds exactly.
const maxPermits = 1<<53 - 1

// What errors call the requests.
const (
	acquiring = "acquire of"
	releasing = "release of"
	setting   = "set the permits of"
	resuming  = "resume a permit of"
	looking   = "look at"
)

// counter is what both kinds of semaphore have in common: a number of free permits under the name,
// and a channel that tells its changes. They embed it: go doc shows its methods as theirs.
type counter struct {
	o       *object.Object
	channel string
	line    string // where those of this client wait
}

// newCounter makes the counter of an object, with the operations of ops. more are further
// keys of theirs.
func newCounter(o *object.Object, line string, ops *script.Script, more ...string) counter {
	o.Operates(ops, "a string that is no number of permits", more...)
	return counter{o: o, channel: keys.Prefixed("redisson_sc", o.RedisKey()), line: line}
}

// Name is the name that the semaphore was made with.
func (s counter) Name() string { return s.o.Name() }

// TrySetPermits sets the number of permits, 0 or more, if it was never set, and
// reports whether it did; 0 counts as set, so that a semaphore all of whose
// permits are taken keeps its number. Errors: ErrInvalid for a bad number or
// name, or if the name holds something else, which stays untouched; ErrUncertain
// if it may have been done but no answer came; ErrUnavailable; ErrDenied;
// ErrClosed; the context's, at once when it ends. Redisson:
// trySetPermits(int).
func (s counter) TrySetPermits(ctx context.Context, n int64) (bool, error) {
	return s.trySet(ctx, n, 0)
}

func (s counter) trySet(ctx context.Context, n, ttl int64) (bool, error) {
	if err := s.count(setting, n, 0); err != nil {
		return false, err
	}
	return s.change(ctx, setting, numbered.Operation{Do: "set", Args: []any{n, s.channel, ttl}})
}

// AddPermits raises the number of permits by n, or lowers it if n is negative;
// the number of free ones may fall below 0 then, and as many releases serve
// nobody. Errors: as TrySetPermits. Redisson: addPermits(int).
func (s counter) AddPermits(ctx context.Context, n int64) error {
	if err := s.count("add permits to", n, -maxPermits-1); err != nil {
		return err
	}
	_, err := s.change(ctx, "add permits to", s.add(n, false, numbered.Dropped))
	return err
}

// Exists reports whether the name is there: whether the permits were set. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's.
func (s counter) Exists(ctx context.Context) (bool, error) { return s.o.KeyExists(ctx, looking) }

// Expire has the semaphore go after d, a positive time in whole milliseconds,
// rounded up, and reports whether it was there. Permits that have holders go with it: these
// are told at the next renewal. Errors: as TrySetPermits.
func (s counter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	ttl, err := s.ttl("expire", d)
	if err != nil {
		return false, err
	}
	return s.change(ctx, "expire", numbered.Operation{Do: "expire", Args: []any{ttl}})
}

// Delete removes the semaphore and reports whether it was there. Permits that have holders go
// with it: these are told at the next renewal. A caller that waits goes on waiting, until permits are set
// anew. Plain permits that are released after that, also those of a call that was cancelled, come on
// top of the new ones: delete a semaphore when nobody uses it. Errors: as TrySetPermits.
func (s counter) Delete(ctx context.Context) (bool, error) {
	return s.change(ctx, "delete", numbered.Operation{Do: "delete"})
}

// add is the operation that adds n free permits. ifThere: not to a semaphore that doesn't exist.
func (s counter) add(n int64, ifThere bool, leaving numbered.Leaving) numbered.Operation {
	return numbered.Operation{Do: "add", Args: []any{n, s.channel, ifThere}, Leaving: leaving}
}

// change has an operation done that changes the number or its key, and reports whether it did.
func (s counter) change(ctx context.Context, what string, op numbered.Operation) (bool, error) {
	reply, err := s.o.Do(ctx, what, op)
	if reply.N == tooMany { // only add says so
		return false, s.o.Invalid(what, "%d more permits and the number would not fit into 53 bits; nothing was changed", op.Args[0])
	}
	s.wakeIf(reply.N == unheard)
	return reply.N != missing, err
}

// wakeIf wakes the lines of this client if PUBLISH was refused, so that no notification will.
func (s counter) wakeIf(mute bool) {
	if mute {
		s.o.Muted(s.o.RedisKey())
		s.o.Loop.Freed(s.line)
	}
}

// waitFor says how a call waits for n permits. blocks: it waits also without the option Wait.
func (s counter) waitFor(n int64, set hold.Options, blocks bool) wait.Spec {
	return wait.Spec{Line: s.line, Wanted: n, Channel: s.channel, Forever: blocks && !set.WaitSet, Wait: set.Wait}
}

// count refuses a number of permits that makes no sense for what.
func (s counter) count(what string, n, least int64) error {
	switch {
	case n < least && least > 0:
		return s.o.Invalid(what, "%d permits: give a number of at least %d", n, least)
	case n < least && least == 0:
		return s.o.Invalid(what, "%d permits: give 0 or more", n)
	case n > maxPermits || n < -maxPermits:
		return s.o.Invalid(what, "%d permits: the number doesn't fit into 53 bits", n)
	}
	return nil
}

// ttl refuses a time to live that isn't positive, and returns whole milliseconds.
func (s counter) ttl(what string, d time.Duration) (int64, error) {
	if d <= 0 {
		return 0, s.o.Invalid(what, "a time of %v is not positive: to remove it use Delete", d)
	}
	return lease.Round(d).Milliseconds(), nil
}
