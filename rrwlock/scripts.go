package rrwlock

import (
	"context"
	"embed"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// The place of a waiter counts for so long in Redis; it asks again three times as often.
	writerPlace = 5 * time.Second
	readerPlace = 12 * time.Second
	// readersTurn is how long the next writer waits for the readers that the last
	// one kept out. They are told at once; it is for those that have died.
	readersTurn = time.Second
)

//go:embed *.lua
var lua embed.FS

var (
	takeScript  = script.Load(lua, "readers.lua", "take.lua")
	keepScript  = script.Load(lua, "readers.lua", "keep.lua")
	freeScript  = script.Load(lua, "readers.lua", "free.lua")
	forceScript = script.Load(lua, "readers.lua", "force.lua")
	passScript  = script.Load(lua, "readers.lua", "pass.lua")
	leaveScript = script.Load(lua, "readers.lua", "leave.lua")
	renewScript = script.Load(lua, "readers.lua", "renew.lua")
	lookScript  = script.Load(lua, "readers.lua", "look.lua")
)

// Handles are of one of two kinds.
const (
	readID  = "read"
	writeID = "write"
)

var (
	readKind  = newKind(readID, lock.Read, readerPlace, false)
	writeKind = newKind(writeID, lock.Write, writerPlace, true)
)

// newKind makes one side of the lock. place is how long it counts in Redis that a caller
// waits; oneAsks: of several that wait, only the first does.
func newKind(id string, mode lock.Mode, place time.Duration, oneAsks bool) *lock.Kind {
	k := &lock.Kind{
		ID:      id,
		Mode:    mode,
		Family:  "rw",
		Channel: channel,
		Take: func(s lock.State) script.Call {
			return script.NewCall(takeScript, allKeys(s.Key), s.Holder, s.Until, s.Other, id,
				s.Reads, s.ReadLease.Milliseconds(), s.Writes, s.WriteLease.Milliseconds(), s.Beat.Milliseconds(), s.Place)
		},
		Keep: func(s lock.State) script.Call {
			return script.NewCall(keepScript, allKeys(s.Key), s.Holder, s.Until,
				s.Reads, s.ReadLease.Milliseconds(), s.Writes, s.WriteLease.Milliseconds(), s.Channel, readersTurn.Milliseconds(), s.Number)
		},
		Free: func(s lock.State) script.Call {
			return script.NewCall(freeScript, allKeys(s.Key), s.Holder, s.Channel, readersTurn.Milliseconds(), s.Stays)
		},
		Force: func(s lock.State) script.Call {
			argv := []any{s.Until, s.Channel, readersTurn.Milliseconds()}
			for _, h := range s.Holders {
				argv = append(argv, h)
			}
			return script.NewCall(forceScript, allKeys(s.Key), argv...)
		},
		Pass: func(s lock.State) script.Call {
			from, to := s.Holder, s.Other
			if s.Back {
				from, to = to, from
			}
			return script.NewCall(passScript, allKeys(s.Key), from, to, s.Until,
				s.Reads, s.ReadLease.Milliseconds(), s.Writes, s.WriteLease.Milliseconds(), s.First)
		},
		Renewal: renewal,
		More:    func(key string) []string { return allKeys(key)[1:] },
		Look:    func(key string) script.Call { return script.NewCall(lookScript, []string{key}, id) },
		IsLocked: func(ctx context.Context, rdb redis.UniversalClient, key string) (bool, error) {
			mode, err := rdb.HGet(ctx, key, "mode").Result()
			if err == redis.Nil { //nolint:errorlint // go-redis returns it as it is
				return false, nil
			}
			return mode == id, err
		},
		Queue: &lock.Queue{
			Beat:    place,
			Wait:    func(time.Duration) time.Duration { return 0 },
			Channel: func(key, _ string) string { return channel(key) },
			OneAsks: oneAsks,
			Shared:  true,
			Leave: func(s lock.State) script.Call {
				return script.NewCall(leaveScript, allKeys(s.Key), s.Holder, s.Channel, readersTurn.Milliseconds(), s.Place, s.Other)
			},
		},
	}
	k.IsHeld = func(ctx context.Context, rdb redis.UniversalClient, key, holder string) (bool, error) {
		if mode == lock.Write {
			return rdb.HExists(ctx, key, holder+":write").Result()
		}
		n, err := rdb.Exists(ctx, keys.Suffixed(key, holder+":rwlock_timeout:1")).Result()
		return n == 1, err
	}
	return k
}

// channel is the one that Redisson publishes on.
func channel(key string) string { return keys.Prefixed("redisson_rwlock", key) }

// allKeys are lock, writers and readers in the scripts.
func allKeys(key string) []string {
	return []string{key, keys.Suffixed(key, "holdfast:writers"), keys.Suffixed(key, "holdfast:readers")}
}

// renewal is shared by readers and writers.
var renewal = lease.RenewBy(renewScript)
