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
	writerPlace = 5 * time.Second
	readerPlace = 12 * time.Second
	// readersTurn is how long the next writer waits for the readers that the last
	// one kept out. They are told at once; it is for those that have died.
	readersTurn = time.Second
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
	readKind  = newKind("read", lock.Read, readerPlace, false)
	writeKind = newKind("write", lock.Write, writerPlace, true)
	kinds     = map[string]*lock.Kind{readKind.ID: readKind, writeKind.ID: writeKind}
)

// newKind makes one side of the lock. place is how long it counts in Redis that a caller
// waits; oneAsks: of several that wait, only the first does.
func newKind(id string, mode lock.Mode, place time.Duration, oneAsks bool) *lock.Kind {
	return &lock.Kind{
		ID:      id,
		Mode:    mode,
		Layout:  "rw",
		Channel: channel,
		Acquire: func(s lock.Args) script.Call {
			return script.NewCall(acquireScript, allKeys(s.Key), s.HolderID, s.Deadline, s.CurrentHolderID, id,
				s.Reads, s.ReadLease.Milliseconds(), s.Writes, s.WriteLease.Milliseconds(), s.HeartbeatTimeout.Milliseconds(), s.TicketID)
		},
		Update: func(s lock.Args) script.Call {
			return script.NewCall(updateScript, allKeys(s.Key), s.HolderID, s.Deadline,
				s.Reads, s.ReadLease.Milliseconds(), s.Writes, s.WriteLease.Milliseconds(), s.Channel, readersTurn.Milliseconds(), s.Seq)
		},
		Release: func(s lock.Args) script.Call {
			return script.NewCall(releaseScript, allKeys(s.Key), s.HolderID, s.Channel, readersTurn.Milliseconds(), s.ReservedUntil)
		},
		ForceRelease: func(s lock.Args) script.Call {
			argv := []any{s.Deadline, s.Channel, readersTurn.Milliseconds()}
			for _, h := range s.Holders {
				argv = append(argv, h)
			}
			return script.NewCall(forceScript, allKeys(s.Key), argv...)
		},
		Transfer: func(s lock.Args) script.Call {
			return script.NewCall(transferScript, allKeys(s.Key), s.HolderID, s.ToHolderID, s.Deadline,
				s.Reads, s.ReadLease.Milliseconds(), s.Writes, s.WriteLease.Milliseconds(), s.FirstSeq)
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
			HeartbeatTimeout: place,
			TicketTimeout:    func(time.Duration) time.Duration { return 0 },
			Channel:          func(key, _ string) string { return channel(key) },
			HeadOnly:         oneAsks,
			SharedHolderID:   true,
			Dequeue: func(s lock.Args) script.Call {
				return script.NewCall(dequeueScript, allKeys(s.Key), s.HolderID, s.Channel, readersTurn.Milliseconds(), s.TicketID, s.CurrentHolderID)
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
