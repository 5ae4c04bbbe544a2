package rrwlock

import (
	"embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/rlock"
)

// Aliases of types in package rlock, for callers that import only this package.
type (
	// Locker is the interface of every kind of lock. See [rlock.Locker].
	Locker = rlock.Locker
	// Hold is one acquisition of a lock. See [rlock.Hold].
	Hold = rlock.Hold
	// Option configures one acquisition. See [Wait] and [Lease].
	Option = rlock.Option
)

// Wait limits how long an acquisition blocks. See [rlock.Wait].
func Wait(d time.Duration) Option { return rlock.Wait(d) }

// Lease gives one hold a fixed lease that is never renewed, whereas holdfast.WithLease sets the lease that a client
// keeps renewing. See [rlock.Lease].
func Lease(d time.Duration) Option { return rlock.Lease(d) }

// RWLock is a distributed read-write lock. It uses the same keys as Redisson's RReadWriteLock.
// All RWLock values with the same name refer to the same lock. Its methods are safe for concurrent use.
type RWLock struct{ read, write Locker }

// New creates an RWLock.
//
// Deprecated: For this module only. Use holdfast.Client.RWLock.
func New(s *core.Services, name string) *RWLock {
	locks := rlock.Factory{Services: s}
	return &RWLock{locks.OfKind(readKind, name), locks.OfKind(writeKind, name)}
}

// Name returns the name of the lock.
func (l *RWLock) Name() string { return l.read.Name() }

// Read returns the read side of the lock. Any number of owners can hold it while no other owner holds
// the write side. An owner that holds neither side also blocks while a writer is waiting, and its
// TryLock returns ErrNotAcquired.
//
// On the read side, IsLocked reports whether there are readers and no writer, and ForceUnlock ends the
// holds of all readers. TTL applies to the whole lock. See [Locker] for errors.
func (l *RWLock) Read() Locker { return l.read }

// Write returns the write side of the lock. One owner can hold it while no other owner holds either
// side. A reader cannot upgrade: its Lock and TryLock return ErrUpgrade immediately.
//
// To downgrade, the writer takes a read hold and then releases its write hold, after which others may
// read too. Take both holds with an explicit owner (holdfast.WithOwner). If the read hold were taken
// with the write hold's context, its own context would be canceled when the write hold is released.
//
// On the write side, IsLocked reports whether there is a writer, and ForceUnlock ends the writer's holds,
// including its read holds. TTL applies to the whole lock. See [Locker] for errors.
func (l *RWLock) Write() Locker { return l.write }

// Kind maps the kind ID in a handle to the read or write side of the lock, or to nil if the ID names neither side.
//
// Deprecated: For this module only. Use holdfast.Client.Resume.
func Kind(id string) *lock.Kind { return kinds[id] }

const (
	// The ticket of a client's waiting readers, or writers, expires in Redis after its heartbeat timeout.
	// The client refreshes it three times in that period.
	writerHeartbeatTimeout = 5 * time.Second
	readerHeartbeatTimeout = 12 * time.Second
	// readPhase is the longest that the next writer waits for the readers that the previous writer blocked.
	// They are notified immediately, so the limit matters only if one of them has died, or must poll.
	readPhase = time.Second
)

//go:embed *.lua
var lua embed.FS

var (
	acquireScript  = newScript(lock.QueueScript, "acquire.lua")
	updateScript   = newScript("", "update.lua")
	releaseScript  = newScript(lock.QueueScript+lock.DataScript, "release.lua")
	forceScript    = newScript("", "force.lua")
	transferScript = newScript("", "transfer.lua")
	dequeueScript  = newScript("", "dequeue.lua")
	renewScript    = newScript("", "renew.lua")
	holdersScript  = newScript("", "holders.lua")
)

// newScript returns the script of a file, which follows prefix and this package's shared functions.
func newScript(prefix, file string) *script.Script {
	shared := script.Read(lua, "lib_rwlock.lua") + script.Module("holders", lock.HolderIDScript+script.Read(lua, "lib_holders.lua"))
	return script.New(file, prefix+shared+script.Read(lua, file))
}

var (
	readKind  = newKind("read", lock.Read, readerHeartbeatTimeout, writeKind)
	writeKind = newKind("write", lock.Write, writerHeartbeatTimeout, nil)
	kinds     = map[string]*lock.Kind{readKind.ID: readKind, writeKind.ID: writeKind}
)

// newKind describes one side of the lock. writer is nil for the write side.
func newKind(id string, mode lock.Mode, heartbeatTimeout time.Duration, writer *lock.Kind) *lock.Kind {
	return &lock.Kind{
		ID:      id,
		Mode:    mode,
		Layout:  "rw",
		Writer:  writer,
		Channel: channel,
		Acquire: func(a lock.Args) script.Call {
			return a.Clients.NewCall(acquireScript, allKeys(a.Key), a.HolderID, a.Deadline, a.CurrentHolderID, id,
				a.Reads, a.ReadLease.Milliseconds(), a.Writes, a.WriteLease.Milliseconds(),
				a.HeartbeatTimeout.Milliseconds(), a.Ticket.ID)
		},
		Update: func(a lock.Args) script.Call {
			return script.NewCall(updateScript, allKeys(a.Key), a.HolderID, a.Deadline,
				a.Reads, a.ReadLease.Milliseconds(), a.Writes, a.WriteLease.Milliseconds(),
				a.Channel, readPhase.Milliseconds(), a.Seq)
		},
		Release: func(a lock.Args) script.Call {
			return a.Clients.NewCall(releaseScript, allKeys(a.Key),
				a.HolderID, a.Channel, readPhase.Milliseconds(), a.ReservedUntil, a.MaxLease.Milliseconds())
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
		HeldQuery: func(key, holder string) script.Query {
			switch {
			case holder == "":
				return script.NewQuery(script.HGet, key, "mode")
			case mode == lock.Write:
				return script.NewQuery(script.HExists, key, holder+":write")
			}
			return script.NewQuery(script.Exists, keys.Suffixed(key, holder+":rwlock_timeout:1"))
		},
		Queue: &lock.Queue{
			HeartbeatTimeout: heartbeatTimeout,
			TicketTimeout:    func(time.Duration) time.Duration { return 0 },
			PerClient:        true,
			Dequeue: func(a lock.Args) script.Call {
				return script.NewCall(dequeueScript, allKeys(a.Key),
					a.HolderID, a.Channel, readPhase.Milliseconds(), a.Batch.Remove[0].ID, a.CurrentHolderID)
			},
		},
	}
}

// channel returns the lock's channel, which is the one that Redisson uses.
func channel(key string) string { return keys.Prefixed("redisson_rwlock", key) }

// allKeys returns the KEYS of the scripts: lock, writers, readers, and the guard of keys.WithMigrationGuard.
func allKeys(key string) []string {
	all := append(make([]string, 0, 4), key, keys.Suffixed(key, "holdfast:writers"), keys.Suffixed(key, "holdfast:readers"))
	return keys.WithMigrationGuard(all...)
}

// renewal is shared by readers and writers.
var renewal = lease.RenewBy(renewScript)
