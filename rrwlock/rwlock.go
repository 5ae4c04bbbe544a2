package rrwlock

import (
	"context"
	"embed"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/rlock"
)

// Names of package rlock, for callers that import only this one.
type (
	// Locker is what every kind of lock can do: see [rlock.Locker].
	Locker = rlock.Locker
	// Hold is one acquisition of a lock: see [rlock.Hold].
	Hold = rlock.Hold
	// Option sets how one acquisition waits, and how long it lasts: see Wait and Lease.
	Option = rlock.Option
)

// Wait bounds how long an acquisition may wait: see [rlock.Wait].
func Wait(d time.Duration) Option { return rlock.Wait(d) }

// Lease gives the hold a fixed lease instead of one that is renewed: see [rlock.Lease].
func Lease(d time.Duration) Option { return rlock.Lease(d) }

// RWLock is the read-write lock: Redisson's RReadWriteLock, on the same keys. It has
// no state of its own: any number of objects for one name, in any number of
// goroutines, are one lock.
type RWLock struct{ read, write Locker }

// New makes a read-write lock on a client's services. Users call Client.RWLock.
func New(s *core.Services, name string) *RWLock {
	return &RWLock{rlock.OfKind(s, readKind, name), rlock.OfKind(s, writeKind, name)}
}

// Name is the name that the lock was made with.
func (l *RWLock) Name() string { return l.read.Name() }

// Read is the lock's reading side. Many may hold it at once, as long as nobody else writes.
// Whoever holds nothing yet also waits while a writer waits: TryLock then is ErrNotAcquired.
//
// IsLocked reports whether somebody reads and nobody writes. ForceUnlock ends the holds of
// all readers. TTL is that of the whole lock. Errors: see Locker.
func (l *RWLock) Read() Locker { return l.read }

// Write is the lock's writing side. One may hold it, as long as nobody else reads. A reader
// can't become the writer: its Lock and TryLock return ErrUpgrade at once.
//
// The writer may also read, and go on reading when it has released its write hold; others may
// read then, too. Take both holds as an explicit owner (holdfast.WithOwner): the context of
// a read hold that was taken with Hold.Context of the write hold would end with that.
//
// IsLocked reports whether somebody writes. ForceUnlock ends the holds of the writer, also
// those for reading. TTL is that of the whole lock. Errors: see Locker.
func (l *RWLock) Write() Locker { return l.write }

// Kind returns the side of the lock that a handle calls id, or nil if it isn't one.
func Kind(id string) *lock.Kind { return kinds[id] }

const (
	// The place of a waiter counts for so long in Redis; it asks again three times as often.
	writerHeartbeatTimeout = 5 * time.Second
	readerHeartbeatTimeout = 12 * time.Second
	// readPhase is how long the next writer waits for the readers that the last
	// one kept out. They are told at once; it is for those that have died.
	readPhase = time.Second
)

//go:embed *.lua
var lua embed.FS

var (
	acquireScript  = script.Load(lua, "lib_rwlock.lua", "acquire.lua")
	updateScript   = script.Load(lua, "lib_rwlock.lua", "update.lua")
	releaseScript  = script.Load(lua, "lib_rwlock.lua", "release.lua")
	forceScript    = script.Load(lua, "lib_rwlock.lua", "force.lua")
	transferScript = script.Load(lua, "lib_rwlock.lua", "transfer.lua")
	dequeueScript  = script.Load(lua, "lib_rwlock.lua", "dequeue.lua")
	renewScript    = script.Load(lua, "lib_rwlock.lua", "renew.lua")
	holdersScript  = script.Load(lua, "lib_rwlock.lua", "holders.lua")
)

var (
	readKind  = newKind("read", lock.Read, readerHeartbeatTimeout, false)
	writeKind = newKind("write", lock.Write, writerHeartbeatTimeout, true)
	kinds     = map[string]*lock.Kind{readKind.ID: readKind, writeKind.ID: writeKind}
)

// newKind makes one side of the lock. place is how long it counts in Redis that a caller
// waits; oneAsks: of several that wait, only the first does.
func newKind(id string, mode lock.Mode, heartbeatTimeout time.Duration, headOnly bool) *lock.Kind {
	return &lock.Kind{
		ID:      id,
		Mode:    mode,
		Layout:  "rw",
		Channel: channel,
		Acquire: func(a lock.Args) script.Call {
			return script.NewCall(acquireScript, allKeys(a.Key), a.HolderID, a.Deadline, a.CurrentHolderID, id,
				a.Reads, a.ReadLease.Milliseconds(), a.Writes, a.WriteLease.Milliseconds(), a.HeartbeatTimeout.Milliseconds(), a.TicketID)
		},
		Update: func(a lock.Args) script.Call {
			return script.NewCall(updateScript, allKeys(a.Key), a.HolderID, a.Deadline,
				a.Reads, a.ReadLease.Milliseconds(), a.Writes, a.WriteLease.Milliseconds(), a.Channel, readPhase.Milliseconds(), a.Seq)
		},
		Release: func(a lock.Args) script.Call {
			return script.NewCall(releaseScript, allKeys(a.Key), a.HolderID, a.Channel, readPhase.Milliseconds(), a.ReservedUntil)
		},
		ForceRelease: func(a lock.Args) script.Call {
			argv := []any{a.Deadline, a.Channel, readPhase.Milliseconds()}
			for _, h := range a.Holders {
				argv = append(argv, h)
			}
			return script.NewCall(forceScript, allKeys(a.Key), argv...)
		},
		Transfer: func(a lock.Args) script.Call {
			return script.NewCall(transferScript, allKeys(a.Key), a.HolderID, a.ToHolderID, a.Deadline,
				a.Reads, a.ReadLease.Milliseconds(), a.Writes, a.WriteLease.Milliseconds(), a.FirstSeq)
		},
		Renewal:   renewal,
		ExtraKeys: func(key string) []string { return allKeys(key)[1:3] },
		Holders:   func(key string) script.Call { return script.NewCall(holdersScript, []string{key}, id) },
		IsHeld: func(ctx context.Context, rdb redis.Cmdable, key, holder string) (bool, error) {
			switch {
			case holder == "":
				held, err := rdb.HGet(ctx, key, "mode").Result()
				if script.IsNil(err) {
					return false, nil
				}
				return held == id, err
			case mode == lock.Write:
				return rdb.HExists(ctx, key, holder+":write").Result()
			}
			n, err := rdb.Exists(ctx, keys.Suffixed(key, holder+":rwlock_timeout:1")).Result()
			return n == 1, err
		},
		Queue: &lock.Queue{
			HeartbeatTimeout: heartbeatTimeout,
			TicketTimeout:    func(time.Duration) time.Duration { return 0 },
			Channel:          func(key, _ string) string { return channel(key) },
			HeadOnly:         headOnly,
			SharedHolderID:   true,
			Dequeue: func(a lock.Args) script.Call {
				return script.NewCall(dequeueScript, allKeys(a.Key), a.HolderID, a.Channel, readPhase.Milliseconds(), a.TicketID, a.CurrentHolderID)
			},
		},
	}
}

// channel is the one that Redisson publishes on.
func channel(key string) string { return keys.Prefixed("redisson_rwlock", key) }

// allKeys are lock, writers and readers in the scripts.
// One more follows them, which never exists: see keys.AtRest.
func allKeys(key string) []string {
	return keys.WithMigrationGuard(key, keys.Suffixed(key, "holdfast:writers"), keys.Suffixed(key, "holdfast:readers"))
}

// renewal is shared by readers and writers.
var renewal = lease.RenewBy(renewScript)
