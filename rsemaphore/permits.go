package rsemaphore

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

var (
	permitsScript = counting(
		"permits", "expired.lua", "permits_acquire.lua", "permits_release.lua", "permits_missing.lua",
		"permits_extend.lua", "permits_resume.lua", "permits_set.lua",
	)
	renewPermits = script.Load(lua, "permits_renew.lua")
	lookScript   = script.Load(lua, "permits_look.lua")
)

// id is the 16 random bytes by which a permit is known in Redis.
type id string

// String is the id as users see it: 32 hex digits.
func (i id) String() string { return hex.EncodeToString([]byte(i)) }

func newIDs(n int) []id {
	ids := make([]id, n)
	b := make([]byte, 16*n)
	_, _ = rand.Read(b) // crypto/rand never fails: it aborts the program instead
	for i := range ids {
		ids[i] = id(b[16*i : 16*i+16])
	}
	return ids
}

func appendIDs(argv []any, ids []id) []any {
	for _, i := range ids {
		argv = append(argv, string(i))
	}
	return argv
}

// parseID reads an id that a user gives. A text that can be none is not held, and
// wrong besides.
func parseID(name, text string) (id, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != 16 {
		return "", fmt.Errorf("%w, %w", errs.Invalid("%s is no id of a permit, which has 32 hex digits", errs.Quote(text)),
			&errs.NotHeldError{Name: name, Reason: errs.NeverHeld})
	}
	return id(b), nil
}

// parseIDs reads ids, each of which counts once.
func (e *Expirable) parseIDs(what string, texts []string, all bool) ([]id, error) {
	if len(texts) > maxAtOnce {
		return nil, errs.Invalid("%s %s: %d permits: give at most %d", what, errs.Quote(e.c.Name()), len(texts), maxAtOnce)
	}
	ids := make([]id, 0, len(texts))
	seen := make(map[id]bool, len(texts))
	for _, text := range texts {
		i, err := parseID(e.c.Name(), text)
		if err != nil && !all { // those that aren't held are no error
			err = errs.Invalid("%s is no id of a permit, which has 32 hex digits", errs.Quote(text))
		}
		if err != nil {
			return nil, err
		}
		if !seen[i] {
			seen[i] = true
			ids = append(ids, i)
		}
	}
	return ids, nil
}

// renewal is shared by all permits.
var renewal = &lease.Renewal{Call: func(ks, ids []string, d time.Duration) script.Call {
	sets := make([]string, len(ks))
	argv := append(make([]any, 0, 1+len(ids)), d.Milliseconds())
	for i, k := range ks {
		sets[i] = permitsKey(k)
		raw, _ := hex.DecodeString(ids[i]) // of id.String
		argv = append(argv, string(raw))
	}
	return script.NewCall(renewPermits, sets, argv...)
}}

// giveBack is the operation that gives permits back: all of them or none, or those that
// are there.
func (c *counter) giveBack(all bool, ids []id) object.Step {
	argv := append(make([]any, 0, 2+len(ids)), c.channel, all)
	return object.Step{Do: "release", Args: appendIDs(argv, ids)}
}

// release gives permits back and returns how many there were; -i if the i-th of all isn't
// there, and so none was released.
func (e *Expirable) release(ctx context.Context, all bool, ids []id) (int, error) {
	if len(ids) <= perCommand {
		return e.releaseSome(ctx, all, ids)
	}
	if all {
		if i, err := e.missing(ctx, ids); i > 0 || err != nil {
			return -i, err
		}
	}
	// Side by side, since each of them may last for the command timeout.
	var g errgroup.Group
	var there atomic.Int64
	for some := range slices.Chunk(ids, perCommand) {
		g.Go(func() error {
			n, err := e.releaseSome(ctx, false, some)
			there.Add(int64(n))
			return err
		})
	}
	err := g.Wait()
	if all && err == nil {
		return len(ids), nil // they were there a moment ago
	}
	return int(there.Load()), err
}

// releaseOrLeave releases those permits that are there. A caller whose context ends leaves
// at once, with ErrUncertain, and the release goes on in the background.
func (e *Expirable) releaseOrLeave(ctx context.Context, ids []id) error {
	_, err := e.releaseBehind(ctx, ctx.Done(), false, ids)
	return err
}

// releaseBehind is release for a caller that may leave.
func (e *Expirable) releaseBehind(ctx context.Context, leave <-chan struct{}, all bool, ids []id) (int, error) {
	type result struct {
		n   int
		err error
	}
	e.c.Begin() // Shutdown waits for it
	got, stayed := task.Leave(e.c.Tasks, leave, func() result {
		defer e.c.End()
		n, err := e.release(context.WithoutCancel(ctx), all, ids)
		return result{n, err}
	}, nil)
	if !stayed {
		return 0, fmt.Errorf("%w: %w", errs.ErrUncertain, e.c.Gone(ctx, "release of", e.c.Name(), nil))
	}
	return got.n, got.err
}

func (e *Expirable) releaseSome(ctx context.Context, all bool, ids []id) (int, error) {
	reply, err := e.c.Do(ctx, "release of", numbered.Delivered, e.c.giveBack(all, ids))
	switch {
	case err != nil:
		return 0, err
	case reply.N < 0:
		return int(reply.N), nil
	}
	e.c.heard(reply.N&1 == 1)
	return int(reply.N / 2), nil
}

// missing returns the number of the first permit that isn't there, counted from 1; else 0.
// If nobody can tell, the release that follows finds out.
func (e *Expirable) missing(ctx context.Context, ids []id) (int, error) {
	before := 0
	for some := range slices.Chunk(ids, perCommand) {
		reply, err := e.c.Do(context.WithoutCancel(ctx), "release of", numbered.Dropped, object.Step{Do: "missing", Args: appendIDs(nil, some)})
		switch {
		case errors.Is(err, errs.ErrUncertain), errors.Is(err, errs.ErrUnavailable):
			return 0, nil
		case err != nil:
			return 0, err
		case reply.N > 0:
			return before + int(reply.N), nil
		}
		before += len(some)
	}
	return 0, nil
}

// Release releases permits by their ids, whoever took them: all or none. It does so
// even if ctx has ended. Errors: ErrNotHeld if one of them is unknown or has expired,
// in which case nothing was changed, and ErrInvalid besides if it can be none;
// ErrInvalid also for more than 10,000; ErrUncertain if no answer came, or ctx ended
// meanwhile: the release goes on in the background; ErrDenied; ErrClosed. A permit that
// this client took is over with it: its renewal ends. Redisson: release(String),
// release(List).
func (e *Expirable) Release(ctx context.Context, ids ...string) error {
	_, err := e.releaseIDs(ctx, true, ids)
	return err
}

// TryRelease releases those of the permits that are there, and returns how many.
// Errors: as Release, but never ErrNotHeld. Redisson: tryRelease.
func (e *Expirable) TryRelease(ctx context.Context, ids ...string) (int, error) {
	return e.releaseIDs(ctx, false, ids)
}

func (e *Expirable) releaseIDs(ctx context.Context, all bool, texts []string) (int, error) {
	if ctx == nil { // releasing should not fail over that
		ctx = context.Background()
	}
	ids, err := e.parseIDs("release of", texts, all)
	if err != nil || len(ids) == 0 {
		return 0, joined(err, e.c.Check(context.Background(), "release of"))
	}
	ours := e.ledger.find(e.c.RedisKey(), ids)
	for _, r := range ours {
		r.goes(true)
	}
	leave := ctx.Done()
	if ctx.Err() != nil { // it ended before: releasing takes its own time
		leave = nil
	}
	n, err := e.releaseBehind(ctx, leave, all, ids)
	switch {
	case err != nil && !errors.Is(err, errs.ErrUncertain) && !errors.Is(err, errs.ErrUnavailable):
		for _, r := range ours {
			r.goes(false)
		}
		return 0, err
	case n < 0:
		unknown := ids[-n-1]
		for _, r := range ours {
			if r.id == unknown {
				r.end(fmt.Errorf("%w: %s: permit %v was gone at a release", errs.ErrLost, errs.Quote(e.c.Name()), unknown))
			} else {
				r.goes(false)
			}
		}
		return 0, fmt.Errorf("permit %v: %w", unknown, &errs.NotHeldError{Name: e.c.Name(), Reason: errs.NeverHeld})
	}
	for _, r := range ours {
		if r.end(errs.ErrReleased) {
			r.story.Released(ctx, err)
		}
	}
	return n, err
}

// joined is errors.Join that leaves a single error as it is.
func joined(first, second error) error {
	switch {
	case second == nil:
		return first
	case first == nil:
		return second
	}
	return errors.Join(first, second)
}

// Extend gives a permit, whoever took it, a lease of at least d from now; a fixed
// lease counts anew. It never shortens one. Errors: ErrInvalid for a d that is not
// positive; ErrNotHeld if the permit is unknown or has expired, with ErrInvalid if
// it can be none; ErrUncertain if no answer came; ErrUnavailable; ErrDenied;
// ErrClosed; the context's. Redisson: updateLeaseTime.
func (e *Expirable) Extend(ctx context.Context, id string, d time.Duration) error {
	i, err := parseID(e.Name(), id)
	if err != nil {
		return err
	}
	if d <= 0 {
		return errs.Invalid("extend a permit of %s by %v: give a positive time", errs.Quote(e.Name()), d)
	}
	return e.extend(ctx, i, lease.Round(d))
}

func (e *Expirable) extend(ctx context.Context, i id, d time.Duration) error {
	reply, err := e.c.Do(ctx, "extend a permit of", numbered.Dropped, object.Step{Do: "extend", Args: []any{string(i), d.Milliseconds(), e.c.channel}, Grants: isThere})
	if err != nil {
		return err
	}
	r := e.ledger.findOne(e.c.RedisKey(), i)
	if reply.N == missing {
		if r != nil {
			r.end(fmt.Errorf("%w: %s: permit %v was gone when it was extended", errs.ErrLost, errs.Quote(e.c.Name()), i))
			return r.notHeld()
		}
		return fmt.Errorf("permit %v: %w", i, &errs.NotHeldError{Name: e.c.Name(), Reason: errs.NeverHeld})
	}
	if r != nil && r.lease.Extend(reply.Asked, d) {
		e.ledger.Watchdog.Reschedule(&r.lease)
	}
	return nil
}

// isThere reports whether permits_extend.lua found the permit.
func isThere(answer numbered.Answer) bool { return answer.N == done }

// LeaseOf is how long a permit lasts unless it is renewed; negative if it never
// expires, as one of Redisson's without a lease. Errors: ErrNotHeld if it is
// unknown or has expired, with ErrInvalid if it can be none; else as Permits.
// Redisson: getLeaseTime.
func (e *Expirable) LeaseOf(ctx context.Context, id string) (time.Duration, error) {
	i, err := parseID(e.Name(), id)
	if err != nil {
		return 0, err
	}
	n, err := e.look(ctx, &i)
	if err == nil && n.lasts == 0 {
		err = fmt.Errorf("permit %v: %w", i, &errs.NotHeldError{Name: e.Name(), Reason: errs.NeverHeld})
	}
	return n.lasts, err
}

// numbers are what permits_look.lua reads.
type numbers struct {
	free, used int64
	lasts      time.Duration
}

func (e *Expirable) look(ctx context.Context, i *id) (numbers, error) {
	var argv []any
	if i != nil {
		argv = []any{string(*i)}
	}
	key := e.c.RedisKey()
	call := script.NewCall(lookScript, []string{key, permitsKey(key)}, argv...)
	reply, err := e.c.Look(ctx, "look at", time.Now().Add(e.c.Patience), call)
	if err != nil {
		return numbers{}, err
	}
	return readNumbers(reply.Val)
}

// readNumbers reads the answer of permits_look.lua.
func readNumbers(answer any) (n numbers, err error) {
	got, _ := answer.([]any)
	if len(got) < 4 {
		return n, fmt.Errorf("permits_look.lua answered %v", answer)
	}
	text, _ := got[0].(string)
	expired, _ := got[1].(int64)
	n.used, _ = got[2].(int64)
	lasts, _ := got[3].(int64)
	n.lasts = time.Duration(lasts) * time.Millisecond
	if text == "" {
		return n, nil
	}
	n.free, err = parseNumber(text)
	n.free += expired
	return n, err
}
