package golden

import "github.com/holdfast-go/holdfast/internal/testkit/redistest/record"

// token is the fencing token of the section RFencedLock.
const token = "4000000000000001"

// differences lists the intended deviations from Redisson. An entry that no longer differs fails the test.
//
// Private keys are not listed, because no other client reads them. Their names contain `holdfast:` here, and begin
// with `redisson_unlock_latch:` in Redisson.
var differences = []record.Difference{
	{
		Section: "RLock",
		Theirs:  []string{"unlock when not held: IllegalMonitorStateException: attempt to unlock lock, not locked by current thread by node id: <client> thread-id: 1"},
		Ours:    []string{"unlock when not held: holdfast: not held: \"n\": expired or lost"},
		Why:     "an error that says how the hold ended",
	},
	heldAlready("NonReentrantLock"),
	heldAlready("NonReentrantFairLock"),
	{
		Section: "RFencedLock", Step: "lock",
		Theirs: []string{"token 1", "key redisson_lock_token:{n} | string | no ttl | 1"},
		Ours:   []string{"token " + token, "key redisson_lock_token:{n} | string | no ttl | " + token},
		Why:    "a token is at least the server's time in microseconds, so it keeps growing after a data loss",
	},
	{
		Section: "RFencedLock", Step: "lock again",
		Theirs: []string{"token at re-entry 2, getToken 2", "key redisson_lock_token:{n} | string | no ttl | 2"},
		Ours:   []string{"token at re-entry " + token + ", getToken " + token, "key redisson_lock_token:{n} | string | no ttl | " + token},
		Why:    keepsToken,
	},
	{
		Section: "RFencedLock", Step: "unlock twice",
		Theirs: []string{"key redisson_lock_token:{n} | string | no ttl | 2"},
		Ours:   []string{"key redisson_lock_token:{n} | string | no ttl | " + token},
		Why:    keepsToken,
	},
	{
		Section: "FairLock", Step: "first waiter, no limit",
		Theirs: []string{
			"key redisson_lock_queue:{n} | list | no ttl | <client>:<62>",
			"key redisson_lock_timeout:{n} | zset | no ttl | <client>:<62> <now+330s>",
		},
		Ours: []string{
			"key redisson_lock_queue:{n} | list | ttl 86730s | <client>:<62>",
			"key redisson_lock_timeout:{n} | zset | ttl 86730s | <client>:<62> <now+330s>",
		},
		Why: queueEnds,
	},
	{
		Section: "FairLock", Step: "second waiter, tryLock(20 s, lease 9 s)",
		Theirs: []string{
			"key redisson_lock_queue:{n} | list | no ttl | <client>:<62> <client>:<63>",
			"key redisson_lock_timeout:{n} | zset | no ttl | <client>:<62> <now+329s> <client>:<63> <now+349s>",
		},
		Ours: []string{
			"key redisson_lock_queue:{n} | list | ttl 86749s | <client>:<62> <client>:<63>",
			"key redisson_lock_timeout:{n} | zset | ttl 86749s | <client>:<62> <now+329s> <client>:<63> <now+349s>",
		},
		Why: queueEnds,
	},
	{
		Section: "FairLock", Step: "third waiter, tryLock(1 s)",
		Theirs: []string{
			"key redisson_lock_queue:{n} | list | no ttl | <client>:<62> <client>:<63> <client>:<64>",
			"key redisson_lock_timeout:{n} | zset | no ttl | <client>:<62> <now+329s> <client>:<63> <now+349s> <client>:<64> <now+350s>",
		},
		Ours: []string{
			"key redisson_lock_queue:{n} | list | ttl 86770s | <client>:<62> <client>:<63> <client>:<64>",
			"key redisson_lock_timeout:{n} | zset | ttl 86770s | <client>:<62> <now+329s> <client>:<63> <now+349s> <client>:<64> <now+370s>",
		},
		Why: queueEnds,
	},
	{
		Section: "FairLock", Step: "third gave up",
		Theirs: []string{
			"key redisson_lock_queue:{n} | list | no ttl | <client>:<62> <client>:<63>",
			"key redisson_lock_timeout:{n} | zset | no ttl | <client>:<62> <now+328s> <client>:<63> <now+348s>",
		},
		Ours: []string{
			"key redisson_lock_queue:{n} | list | ttl 86770s | <client>:<62> <client>:<63>",
			"key redisson_lock_timeout:{n} | zset | ttl 86770s | <client>:<62> <now+328s> <client>:<63> <now+348s>",
		},
		Why: queueEnds,
	},
	{
		Section: "FairLock", Step: "unlock: first waiter has it",
		Theirs: []string{
			"key redisson_lock_queue:{n} | list | no ttl | <client>:<63>",
			"key redisson_lock_timeout:{n} | zset | no ttl | <client>:<63> <now+48s>",
		},
		Ours: []string{
			"key redisson_lock_queue:{n} | list | ttl 86770s | <client>:<63>",
			"key redisson_lock_timeout:{n} | zset | ttl 86770s | <client>:<63> <now+48s>",
		},
		Why: queueEnds,
	},
	{
		Section: "ReadWriteLock", Step: "read lock again",
		Theirs: []string{"key {n}:<client>:<1>:rwlock_timeout:2 | string | ttl 30s | 1"},
		Why:    oneReader,
	},
	{
		Section: "ReadWriteLock", Step: "second reader, lease 12 s",
		Theirs: []string{
			"key n | hash | ttl 30s | <client>:<1> 2 <client>:<65> 1 mode read",
			"key {n}:<client>:<1>:rwlock_timeout:2 | string | ttl 30s | 1",
			"key {n}:<client>:<65>:rwlock_timeout:1 | string | ttl 12s | 1",
		},
		Ours: []string{"key n | hash | ttl 30s | <client>:<1> 3 mode read"},
		Why:  oneReader,
	},
	{
		Section: "ReadWriteLock", Step: "second reader gone",
		Theirs: []string{"key {n}:<client>:<1>:rwlock_timeout:2 | string | ttl 30s | 1"},
		Why:    oneReader,
	},
	{
		Section: "ReadWriteLock: many readers of different threads", Step: "three readers",
		Theirs: []string{
			"key n | hash | ttl 30s | <client>:<101> 1 <client>:<102> 1 <client>:<103> 1 mode read",
			"key {n}:<client>:<102>:rwlock_timeout:1 | string | ttl 30s | 1",
			"key {n}:<client>:<103>:rwlock_timeout:1 | string | ttl 30s | 1",
		},
		Ours: []string{"key n | hash | ttl 30s | <client>:<101> 3 mode read"},
		Why:  oneReader,
	},
	{
		Section: "ReadWriteLock", Step: "write lock again",
		Theirs: []string{"key n | hash | ttl 60s | <client>:<1>:write 2 mode write"},
		Ours:   []string{"key n | hash | ttl 30s | <client>:<1>:write 2 mode write"},
		Why:    "a writer's re-entry doesn't add its lease to the TTL, so a dead writer expires after one lease at any depth",
	},
	{
		Section: "ReadWriteLock", Step: "downgraded",
		Ours: []string{"msg redisson_rwlock:{n} <- 1"},
		Why:  "readers may acquire now, so they are notified instead of waiting for the writer's lease to expire",
	},
	{
		Section: "PermitExpirableSemaphore", Step: "acquire, no lease",
		Theirs: []string{"key {n}:timeout | zset | no ttl | <id 1> 922337203685477"},
		Ours:   []string{"key {n}:timeout | zset | no ttl | <id 1> <now+30s>"},
		Why:    renewedPermit,
	},
	{
		Section: "PermitExpirableSemaphore", Step: "acquire, lease 2 s",
		Theirs: []string{"key {n}:timeout | zset | no ttl | <id 2> <now+2s> <id 1> 922337203685477"},
		Ours:   []string{"key {n}:timeout | zset | no ttl | <id 2> <now+22s> <id 1> <now+30s>"},
		Why:    renewedPermit,
	},
	{
		Section: "PermitExpirableSemaphore", Step: "updateLeaseTime 30 s",
		Theirs: []string{"key {n}:timeout | zset | no ttl | <id 2> <now+30s> <id 1> 922337203685477"},
		Ours:   []string{"key {n}:timeout | zset | no ttl | <id 1> <now+30s> <id 2> <now+30s>"},
		Why:    renewedPermit,
	},
	{
		Section: "PermitExpirableSemaphore", Step: "setPermits(5)",
		Theirs: []string{"release again: RedisException: Unexpected exception while processing command"},
		Ours:   []string{"release again: permit <id 1>: holdfast: not held: \"n\": never held by this owner"},
		Why:    "an error that says what is wrong",
	},
	{
		Section: "RateLimiter", Step: "tryAcquire(1)",
		Theirs: []string{
			`key {n}:permits:<client> | zset | no ttl | \x10<id 2>\x01\x00\x00\x00 <now0s>`,
			"key {n}:value:<client> | string | no ttl | 2",
		},
		Ours: []string{
			`key {n}:permits:<client> | zset | ttl 70s | \x10<id 2>\x01\x00\x00\x00 <now0s>`,
			"key {n}:value:<client> | string | ttl 70s | 2",
		},
		Why: "the window of a client expires after its grants have left it, so a client that is gone leaves no keys",
	},
}

const (
	keepsToken    = "a re-entry keeps its token, because a larger one would fence off the writes of the outer hold"
	queueEnds     = "if all waiters die and the lock is never used again, the queue expires a day after the last ticket was refreshed"
	oneReader     = "all readers of a client share one holder and one key, so the cost of a reader doesn't grow with their number"
	renewedPermit = "a permit without a lease is renewed instead of lasting forever, so the permits of a dead process expire"
)

func heldAlready(section string) record.Difference {
	return record.Difference{
		Section: section, Step: "tryLock of the holder",
		Theirs: []string{"its holder tries again: IllegalMonitorStateException: Lock 'n' is non-reentrant and is already held"},
		Ours:   []string{"its holder tries again: holdfast: owner holds it already: \"n\", and this lock is not reentrant"},
		Why:    "an error, ErrReentry",
	}
}
