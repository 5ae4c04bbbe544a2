package redisson_test

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// side is what one side does with one primitive.
type side struct {
	take func()              // acquires, which blocks the other side
	try  func() bool         // tries to acquire what the other side holds
	wait func() <-chan error // waits for it; nil if no message ends a wait
	give func()              // releases what take got
	done func()              // releases what try or wait got
	// parked reports whether a release would wake the Java waiter; see TestReleaseOfAWriterIsMissed.
	parked func() bool
}

// primitive is a primitive that both sides use under a mapped name.
type primitive struct {
	// channel is where releases are published, with % for the key.
	channel string
	// lock means that it needs no setup and leaves no keys behind.
	lock bool
	mine func(t *testing.T, c *holdfast.Client, name string) side
	java func(t *testing.T, o *redisson.Owner, name string) side
}

// ofLocks is a pair of locks: one side holds the first, and the other side requests the second.
func ofLocks(channel, javaHas, javaWants string, has, wants func(c *holdfast.Client, name string) holdfast.Locker) primitive {
	return primitive{
		channel: channel, lock: true,
		mine: func(t *testing.T, c *holdfast.Client, name string) side {
			t.Helper()
			var had, got *holdfast.Hold
			return side{
				take: func() {
					h, err := has(c, name).TryLock(t.Context())
					require.NoError(t, err)
					had = h
				},
				try: func() bool {
					h, err := wants(c, name).TryLock(t.Context())
					got = h
					return succeeded(t, err)
				},
				wait: func() <-chan error {
					return start(func() (err error) {
						got, err = wants(c, name).Lock(t.Context())
						return err
					})
				},
				give: func() { require.NoError(t, had.Unlock(t.Context())) },
				done: func() { require.NoError(t, got.Unlock(t.Context())) },
			}
		},
		java: func(t *testing.T, o *redisson.Owner, name string) side {
			t.Helper()
			had, wanted := o.Object(javaHas, name), o.Object(javaWants, name)
			return side{
				take: func() { require.True(t, redisson.Get[bool](had.Call("tryLock"))) },
				try:  func() bool { return redisson.Get[bool](wanted.Call("tryLock")) },
				wait: func() <-chan error { return start(wanted.Call("lock").Err) },
				give: func() { had.Call("unlock").OK() },
				done: func() { wanted.Call("unlock").OK() },

				parked: o.Parked,
			}
		},
	}
}

var primitives = map[string]primitive{
	"Lock": ofLocks(lockChannel, "Lock", "Lock", plainLock, plainLock),
	// Each waiter of a fair lock has a channel of its own.
	"FairLock":                   ofLocks(lockChannel+":*", "FairLock", "FairLock", fairLock, fairLock),
	"WriteLock before WriteLock": ofLocks(rwChannel, "WriteLock", "WriteLock", writeKind.mine, writeKind.mine),
	"ReadLock before WriteLock":  ofLocks(rwChannel, "ReadLock", "WriteLock", readKind.mine, writeKind.mine),
	"WriteLock before ReadLock":  ofLocks(rwChannel, "WriteLock", "ReadLock", writeKind.mine, readKind.mine),
	"Semaphore": {
		channel: "redisson_sc:{%}",
		mine: func(t *testing.T, c *holdfast.Client, name string) side {
			t.Helper()
			s := c.Semaphore(name)
			give := func() { require.NoError(t, s.Release(t.Context(), 1)) }
			return side{
				take: func() {
					_, err := s.TrySetPermits(t.Context(), 1)
					require.NoError(t, err)
					require.NoError(t, s.TryAcquire(t.Context(), 1))
				},
				try:  func() bool { return succeeded(t, s.TryAcquire(t.Context(), 1)) },
				wait: func() <-chan error { return start(func() error { return s.Acquire(t.Context(), 1) }) },
				give: give, done: give,
			}
		},
		java: func(t *testing.T, o *redisson.Owner, name string) side {
			t.Helper()
			s := o.Object("Semaphore", name)
			give := func() { s.Call("release").OK() }
			return side{
				take: func() {
					s.Call("trySetPermits", 1).OK()
					require.True(t, redisson.Get[bool](s.Call("tryAcquire")))
				},
				try:  func() bool { return redisson.Get[bool](s.Call("tryAcquire")) },
				wait: func() <-chan error { return start(s.Call("acquire").Err) },
				give: give, done: give,
			}
		},
	},
	"PermitExpirableSemaphore": {
		channel: "redisson_sc:{%}",
		mine: func(t *testing.T, c *holdfast.Client, name string) side {
			t.Helper()
			e := c.ExpirableSemaphore(name)
			var p *rsemaphore.Permit
			give := func() { require.NoError(t, p.Release(t.Context())) }
			try := func() (err error) {
				p, err = e.TryAcquire(t.Context())
				return err
			}
			return side{
				take: func() {
					_, err := e.TrySetPermits(t.Context(), 1)
					require.NoError(t, err)
					require.NoError(t, try())
				},
				try: func() bool { return succeeded(t, try()) },
				wait: func() <-chan error {
					return start(func() (err error) {
						p, err = e.Acquire(t.Context())
						return err
					})
				},
				give: give, done: give,
			}
		},
		java: func(t *testing.T, o *redisson.Owner, name string) side {
			t.Helper()
			e := o.Object("PermitExpirableSemaphore", name)
			var id string
			give := func() { e.Call("release", id).OK() }
			try := func() bool {
				p := redisson.Get[*string](e.Call("tryAcquire"))
				if p != nil {
					id = *p
				}
				return p != nil
			}
			return side{
				take: func() {
					e.Call("trySetPermits", 1).OK()
					require.True(t, try())
				},
				try: try,
				wait: func() <-chan error {
					f := e.Call("acquire")
					return start(func() error {
						err := f.Err()
						if err == nil {
							id = redisson.Get[string](f)
						}
						return err
					})
				},
				give: give, done: give,
			}
		},
	},
	"CountDownLatch": {
		channel: "redisson_countdownlatch__channel__{%}",
		mine: func(t *testing.T, c *holdfast.Client, name string) side {
			t.Helper()
			l := c.Latch(name)
			return side{
				take: func() {
					set, err := l.TrySetCount(t.Context(), 1)
					require.NoError(t, err)
					require.True(t, set)
				},
				try:  func() bool { return succeeded(t, l.TryAwait(t.Context())) },
				wait: func() <-chan error { return start(func() error { return l.Await(t.Context()) }) },
				give: func() { require.NoError(t, l.CountDown(t.Context())) },
				done: func() {},
			}
		},
		java: func(t *testing.T, o *redisson.Owner, name string) side {
			t.Helper()
			l := o.Object("CountDownLatch", name)
			return side{
				take: func() { require.True(t, redisson.Get[bool](l.Call("trySetCount", 1))) },
				try:  func() bool { return redisson.Get[bool](l.Call("await", 200, redisson.Millis)) },
				wait: func() <-chan error { return start(l.Call("await").Err) },
				give: func() { l.Call("countDown").OK() },
				done: func() {},
			}
		},
	},
	"RateLimiter": { // nothing is released, so nothing is published
		mine: func(t *testing.T, c *holdfast.Client, name string) side {
			t.Helper()
			l := c.RateLimiter(name)
			return side{
				take: func() {
					require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 1, time.Hour)) // clears the window
					require.NoError(t, l.TryAcquire(t.Context(), 1))
				},
				try: func() bool { return succeeded(t, l.TryAcquire(t.Context(), 1)) },
			}
		},
		java: func(t *testing.T, o *redisson.Owner, name string) side {
			t.Helper()
			l := o.Object("RateLimiter", name)
			return side{
				take: func() {
					l.Call("setRate", "OVERALL", 1, redisson.D(time.Hour)).OK()
					require.True(t, redisson.Get[bool](l.Call("tryAcquire")))
				},
				try: func() bool { return redisson.Get[bool](l.Call("tryAcquire")) },
			}
		},
	},
}

func plainLock(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }
func fairLock(c *holdfast.Client, n string) holdfast.Locker  { return c.FairLock(n) }

// succeeded reports whether an attempt succeeded.
func succeeded(t *testing.T, err error) bool {
	t.Helper()
	if err != nil {
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	}
	return err == nil
}

func start(wait func() error) <-chan error {
	got := make(chan error, 1)
	go func() { got <- wait() }()
	return got
}

// A Java NameMapper and a matching Go prefix or mapper share one namespace: each side blocks and wakes the other, and
// Redis has the mapped name. A client without a mapper, on either side, sees a different name.
func TestNameMapper(t *testing.T) {
	const prefix = "app:"
	mappings := map[string]holdfast.Option{
		"WithPrefix":     holdfast.WithPrefix(prefix),
		"WithNameMapper": holdfast.WithNameMapper(likePrefixNameMapper(prefix)),
	}
	recentVersions(t, func(t *testing.T, unmapped *redisson.JVM) {
		version := unmapped.Version()
		mapped := redisson.Start(t, home, redisson.Config{Version: version, Watchdog: fixed, Prefix: prefix, Addrs: []string{server.Addr()}})
		t.Run("NameThatHasThePrefix", func(t *testing.T) { nameThatHasThePrefix(t, mapped, prefix, version) })
		for option, mapping := range mappings {
			for what, p := range primitives {
				t.Run(option+"/"+what, func(t *testing.T) {
					c, _ := connect(t, mapping)
					without, _ := connect(t)
					name := strings.ReplaceAll(t.Name(), " ", "_") + "/" + c.ID() // another one in each run
					kind, _, _ := strings.Cut(what, " ")
					pair := pair{primitive: p, rdb: server.Client(t), name: name, key: prefix + name}
					others := []side{p.mine(t, without, name), p.java(t, unmapped.Owner(t, "a"), name)}
					pair.seen = func(t *testing.T) {
						t.Helper()
						for client, name := range map[*holdfast.Client]string{c: name, without: prefix + name} {
							info, err := client.Inspect(t.Context(), name)
							require.NoError(t, err)
							require.NotEqual(t, "none", info.Type)
							require.Equal(t, prefix+pair.name, info.Key)
						}
						info, err := without.Inspect(t.Context(), name)
						require.NoError(t, err)
						require.Equal(t, "none", info.Type)
						require.True(t, redisson.Get[bool](mapped.Owner(t, "looks").Object(kind, name).Call("isExists")))
						require.False(t, redisson.Get[bool](unmapped.Owner(t, "looks").Object(kind, name).Call("isExists")))
					}
					mine, javas := p.mine(t, c, name), p.java(t, mapped.Owner(t, "a"), name)
					pair.round(t, mine, javas)
					pair.round(t, javas, mine)

					if !p.lock {
						return
					}
					// This comes last, because 3.x keeps a marker of each unlock for a while.
					for _, has := range []side{mine, javas} {
						has.take()
						for _, without := range others {
							require.True(t, without.try(), "who has no mapper is kept out")
							without.done()
						}
						has.give()
					}
				})
			}
		}
	})
}

// likePrefixNameMapper returns the mapper that docs/redisson.md gives for Redisson's PrefixNameMapper.
func likePrefixNameMapper(prefix string) func(name string) string {
	return func(name string) string { return prefix + strings.TrimPrefix(name, prefix) }
}

// nameThatHasThePrefix shows which option matches which Java mapper. PrefixNameMapper leaves such a name alone, and
// WithPrefix doesn't, so with the wrong option both sides hold the lock.
func nameThatHasThePrefix(t *testing.T, mapped *redisson.JVM, prefix, version string) {
	matching, other := holdfast.WithNameMapper(likePrefixNameMapper(prefix)), holdfast.WithPrefix(prefix)
	if version == older { // its mapper prefixes every name
		matching, other = other, matching
	}
	c, _ := connect(t, matching)
	mismatched, _ := connect(t, other)
	for _, name := range []string{prefix + t.Name(), prefix + prefix + t.Name() + "/twice"} {
		lock := primitives["Lock"]
		mine, javas, stranger := lock.mine(t, c, name), lock.java(t, mapped.Owner(t, "a"), name), lock.mine(t, mismatched, name)
		javas.take()
		require.False(t, mine.try(), "both hold %s", name)
		require.True(t, stranger.try(), "the mappers agree on %s: docs/redisson.md says otherwise", name)
		stranger.done()
		javas.give()
		mine.take()
		require.False(t, javas.try(), "both hold %s", name)
		mine.give()
	}
}

// pair is a primitive that a Go client and a JVM use under a mapped name.
type pair struct {
	primitive

	rdb       *redis.Client
	name, key string
	seen      func(t *testing.T) // checks who sees it under which name
}

// round has one side block the other, and then release.
func (p pair) round(t *testing.T, has, wants side) {
	t.Helper()
	has.take()
	require.False(t, wants.try(), "both hold it")
	keys := p.find(t, func(pattern string) *redis.StringSliceCmd { return p.rdb.Keys(t.Context(), pattern) })
	require.Contains(t, keys, p.key)
	p.seen(t)
	if wants.wait == nil {
		return
	}

	channel := strings.ReplaceAll(p.channel, "%", p.key)
	heard := func(n int) {
		t.Helper()
		redistest.Eventually(t, func() bool {
			on, err := p.rdb.PubSubChannels(t.Context(), channel).Result()
			return err == nil && len(on) == n
		}, "%d channels are listened to: %s", n, channel)
	}
	heard(0)
	got := wants.wait()
	heard(1)
	if wants.parked != nil {
		redistest.Eventually(t, wants.parked, "the Java waiter waits")
	}
	p.find(t, func(pattern string) *redis.StringSliceCmd { return p.rdb.Keys(t.Context(), pattern) })
	p.find(t, func(pattern string) *redis.StringSliceCmd { return p.rdb.PubSubChannels(t.Context(), pattern) })
	select {
	case err := <-got:
		require.Fail(t, "it doesn't wait", "%v", err)
	default:
	}
	has.give()
	require.NoError(t, redistest.Receive(t, got, "a message wakes it"))
	wants.done()
	if p.lock {
		require.Zero(t, p.rdb.Exists(t.Context(), p.key).Val(), "it is free")
	}
}

// find returns everything that contains the name, which must always be the mapped one.
func (p pair) find(t *testing.T, ask func(pattern string) *redis.StringSliceCmd) []string {
	t.Helper()
	found, err := ask("*" + p.name + "*").Result()
	require.NoError(t, err)
	require.NotEmpty(t, found)
	for _, n := range found {
		require.Contains(t, n, p.key)
	}
	return found
}
