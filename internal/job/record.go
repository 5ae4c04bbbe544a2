package job

import (
	"context"
	"embed"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
)

//go:embed *.lua
var lua embed.FS

var (
	readScript  = lock.LoadForHolder(lua, "read.lua")
	writeScript = lock.LoadForHolder(lua, "write.lua")
)

// record is what Redis stores about a job. The zero value means that it was never seen.
type record struct {
	writtenAt time.Time
	version   int64
	// succeeded is the last due time that succeeded. No time up to it is due again, even if the server's clock is set back.
	succeeded time.Time
	// earliest is the first time that may still be run. It keeps a new schedule from making up for times before it existed.
	earliest time.Time
	// backoff is the delay after the failed run of earliest, or 0 if that hasn't failed.
	backoff time.Duration
}

func (r record) exists() bool { return r.version > 0 }

func recordKey(lock *object.Object) string { return keys.Private(lock.RedisKey(), "job") }

func scriptKeys(lock *object.Object) []string {
	return keys.WithMigrationGuard(lock.RedisKey(), recordKey(lock))
}

// read returns the record and the server's time. holder is the caller's holder ID, or empty. Errors are those of
// Object.ReadScript, and ErrLost if the holder doesn't hold the lock.
func read(ctx context.Context, lock *object.Object, holder string) (record, time.Time, error) {
	call := script.NewCall(readScript, scriptKeys(lock), holder).ReadOnly()
	call.IsNew = holder == ""
	reply, err := lock.ReadScript(ctx, "read the record of", time.Now().Add(lock.Svc.CommandTimeout), call)
	if err != nil {
		return record{}, time.Time{}, err
	}
	parts, _ := reply.Val.([]any)
	if len(parts) != 2 {
		return record{}, time.Time{}, &errs.NotHeldError{Name: lock.Name(), Reason: errs.Lost}
	}
	micros, _ := parts[0].(int64)
	text, _ := parts[1].(string)
	if text == "" {
		return record{}, time.UnixMicro(micros), nil
	}
	var r record
	var writtenAt, succeeded, earliest int64
	if _, err := fmt.Sscan(text, &writtenAt, &r.version, &succeeded, &earliest, &r.backoff); err != nil {
		return record{}, time.Time{}, lock.Invalid("run", "the key %s isn't the record of a job; delete it, or use another name", errs.Quote(recordKey(lock)))
	}
	r.writtenAt, r.succeeded, r.earliest = time.UnixMicro(writtenAt), time.Unix(0, succeeded), time.Unix(0, earliest)
	return r, time.UnixMicro(micros), nil
}

// write stores r as the next version for the duration keep, and retries for the command timeout. It returns ErrNotHeld
// if h has ended or is gone from Redis. After any other error the caller may try again.
func write(ctx context.Context, lock *object.Object, h hold.Impl, r record, keep time.Duration) error {
	if err := h.EndedError(); err != nil { // its holder ID may have passed to another caller of this client
		return err
	}
	fields := fmt.Sprint(r.succeeded.UnixNano(), r.earliest.UnixNano(), int64(r.backoff))
	call := script.NewCall(writeScript, scriptKeys(lock), h.Owner(), r.version+1, fields, keep.Milliseconds())
	reply := lock.Svc.Send(ctx, call.Replicated(func(val any) bool { return val == int64(1) }))
	switch {
	case reply.Err != nil:
		return errs.Failed("write the record of", lock.Name(), reply.Err, reply.MaybeRan)
	case reply.Int() != 1:
		return &errs.NotHeldError{Name: lock.Name(), Reason: errs.Lost}
	}
	return nil
}
