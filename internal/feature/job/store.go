package job

import (
	"context"
	"embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/object"
)

//go:embed *.lua
var lua embed.FS

var (
	readScript  = lock.LoadForHolder(lua, "read.lua")
	writeScript = lock.LoadForHolder(lua, "write.lua")
)

// RecordKey returns the key of the record of the job whose lock has the given key.
func RecordKey(lockKey string) string { return keys.Private(lockKey, "job") }

func recordKey(lock *object.Object) string { return RecordKey(lock.RedisKey()) }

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
	r, ok := parseRecord(text)
	if !ok {
		return record{}, time.Time{}, lock.Invalid("run", "the key %s isn't the record of a job; delete it, or use another name", errs.Quote(recordKey(lock)))
	}
	return r, time.UnixMicro(micros), nil
}

// write stores r for the duration keep, and retries for the command timeout. It returns ErrNotHeld
// if h has ended or is gone from Redis. After any other error the caller may try again.
func write(ctx context.Context, lock *object.Object, h hold.Impl, r record, keep time.Duration) error {
	if err := h.EndedError(); err != nil { // its holder ID may have passed to another caller of this client
		return err
	}
	call := script.NewCall(writeScript, scriptKeys(lock), h.Owner(), r.version, r.fields(), keep.Milliseconds(), nanos(r.stamp)/1000)
	reply := lock.Svc.Send(ctx, call.Replicated(func(val any) bool { return val == int64(1) }))
	switch {
	case reply.Err != nil:
		return errs.Failed("write the record of", lock.Name(), reply.Err, reply.MaybeRan)
	case reply.Int() != 1:
		return &errs.NotHeldError{Name: lock.Name(), Reason: errs.Lost}
	}
	return nil
}
