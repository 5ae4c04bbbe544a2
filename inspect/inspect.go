package inspect

import (
	"context"
	_ "embed"
	"fmt"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/feature/job"
)

//go:embed inspect.lua
var inspectSrc string

var inspectScript = script.New("inspect.lua", inspectSrc)

// Reader reads the state of primitives through one client.
//
// Deprecated: For this module only. Use the methods of holdfast.Client.
type Reader struct{ Services *core.Services }

// One returns a snapshot of one primitive.
func (r Reader) One(ctx context.Context, name string) (Info, error) {
	reports := &reportCache{svc: r.Services}
	info, err := reports.timeOne(ctx, strings.Clone(name))
	if err == nil {
		reports.complete(ctx, &info)
	}
	return info, err
}

// one inspects a name without reading the reports.
func one(ctx context.Context, s *core.Services, name string) (Info, error) {
	if ctx == nil {
		return Info{}, core.ErrNilContext("inspect", name)
	}
	key, err := s.Key(name)
	if err != nil {
		return Info{}, err
	}
	reply := s.Send(ctx, call(key).ReadOnly())
	if reply.Err != nil {
		return Info{}, fmt.Errorf("holdfast: inspect %s: %w", errs.Quote(name), reply.Err)
	}
	return readInfo(name, key, reply.Val, s.Lease), nil
}

// call returns the script call that inspects key.
func call(key string) script.Call {
	chans, queue := channels(key), keys.Private(key, "queue")
	return script.NewCall(
		inspectScript,
		[]string{
			key,
			keys.Prefixed("redisson_lock_token", key),
			keys.Prefixed("redisson_lock_queue", key),
			keys.Prefixed("redisson_lock_timeout", key),
			keys.Suffixed(key, "holdfast:alive"),
			keys.Suffixed(key, "holdfast:writers"),
			keys.Suffixed(key, "holdfast:readers"),
			keys.Suffixed(key, "timeout"),
			keys.Suffixed(key, "value"),
			keys.Suffixed(key, "permits"),
			keys.Private(key, "opened"),
			queue,
			queue + ":tickets",
			keys.Private(key, "leader"),
		},
		suffixedPrefix(key), Limit, job.RecordKey(key), keys.Prefixed("redisson_lock_alive", key),
		chans[0], chans[1], chans[2], chans[3],
	)
}

// suffixedPrefix returns the common prefix of the suffixed keys of key.
func suffixedPrefix(key string) string {
	s := keys.Suffixed(key, "")
	return s[:len(s)-1]
}

// channels returns the channels on which changes to key may be published: those of a semaphore, a latch, a lock and a
// read-write lock, in that order. Each waiter for a fair lock has its own channel.
func channels(key string) []string {
	return []string{
		keys.Prefixed("redisson_sc", key),
		"redisson_countdownlatch__channel__{" + key + "}",
		keys.Prefixed("redisson_lock__channel", key),
		keys.Prefixed("redisson_rwlock", key),
	}
}
