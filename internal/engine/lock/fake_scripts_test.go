package lock

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// fakeScripts is one key in Redis and a translation of rlock's scripts for the plain and the fenced lock. The key
// always has one field and an expiry. TestFakeRepliesAsTheScriptsDo keeps the translation accurate.
//
// Times are milliseconds on the server's clock.
type fakeScripts struct {
	skew        time.Duration // how far the server's clock is ahead
	subscribers int64         // of the lock's channel

	now      int64
	holder   string // empty if the key doesn't exist
	count    int
	expireAt int64
	token    int64
}

// tick reads the clock and expires the key.
func (f *fakeScripts) tick() {
	f.now = time.Now().Add(f.skew).UnixMilli()
	if f.now >= f.expireAt {
		f.holder = ""
	}
}

func (f *fakeScripts) ttl() int64 { return f.expireAt - f.now }

func (f *fakeScripts) store(holder string, count int, ttl int64) {
	f.holder, f.count, f.expireAt = holder, count, f.now+ttl
}

// list returns the reply {code, now, rest…}.
func (f *fakeScripts) list(code replyCode, rest ...any) []any {
	return append([]any{int64(code), f.now}, rest...)
}

// grantable returns how much of a command's lease its deadline leaves.
func (f *fakeScripts) grantable(a Args) int64 { return min(a.Deadline-f.now, a.Lease.Milliseconds()) }

// holderSeq returns the sequence number of the current holder, and whether it has the same client as holderID.
func (f *fakeScripts) holderSeq(holderID string) (seq uint64, sameClient bool) {
	client, _, _ := strings.Cut(holderID, ":")
	return seqOf(f.holder), strings.HasPrefix(f.holder, client+":")
}

// run returns the reply of name.lua, as go-redis decodes it.
func (f *fakeScripts) run(name string, a Args) any {
	f.tick()
	switch name {
	case "acquire":
		if failure := f.acquire(a); failure != nil {
			return failure
		}
		return f.now
	case "acquire_fenced":
		return f.acquireFenced(a)
	case "update":
		return f.update(a)
	case "release":
		return f.release(a)
	case "transfer":
		return f.transfer(a)
	case "force":
		return f.force(a)
	}
	panic("no fake for " + name + ".lua")
}

// acquire returns nil on success.
func (f *fakeScripts) acquire(a Args) (failure []any) {
	ttl := f.grantable(a)
	switch seq, sameClient := f.holderSeq(a.HolderID); {
	case ttl <= 0:
		return f.list(codeDeadlinePassed)
	case f.holder == "":
	case !sameClient:
		return f.list(codeBusy, f.ttl(), f.holder)
	case seq > seqOf(a.HolderID):
		return f.list(codeSuperseded)
	case seq == seqOf(a.HolderID):
		ttl = max(ttl, f.ttl())
	}
	f.store(a.HolderID, a.Reads+a.Writes, ttl)
	return nil
}

func (f *fakeScripts) acquireFenced(a Args) []any {
	if f.token >= MaxToken {
		return f.list(codeBadToken)
	}
	if a.CurrentHolderID != "" && f.holder != a.HolderID {
		return f.list(codeNotHeld)
	}
	if failure := f.acquire(a); failure != nil {
		return failure
	}
	f.token++
	return f.list(codeOK, f.ttl(), f.token)
}

func (f *fakeScripts) update(a Args) []any {
	switch {
	case f.grantable(a) <= 0:
		return f.list(codeDeadlinePassed)
	case f.holder != a.HolderID:
		return f.list(codeNotHeld)
	}
	f.store(a.HolderID, a.Reads+a.Writes, max(f.ttl(), f.grantable(a)))
	return f.list(codeOK, f.ttl())
}

func (f *fakeScripts) release(a Args) any {
	if seq, sameClient := f.holderSeq(a.HolderID); !sameClient || seq > seqOf(a.HolderID) {
		return []any{int64(codeNotHeld), int64(0)}
	}
	f.holder = ""
	if a.ReservedUntil > f.now {
		f.store("done."+a.HolderID, 1, a.ReservedUntil-f.now)
	}
	return f.publish(a)
}

func (f *fakeScripts) transfer(a Args) []any {
	clientID := a.HolderID // the holder ID that isn't the handle's
	if strings.HasSuffix(clientID, ":detached:0") {
		clientID = a.ToHolderID
	}
	switch seq, sameClient := f.holderSeq(clientID); {
	case f.grantable(a) <= 0:
		return f.list(codeDeadlinePassed)
	case f.holder == a.ToHolderID:
		return f.list(codeOK, f.ttl())
	case f.holder == a.HolderID:
	case a.FirstSeq == 0 || !sameClient || seq < a.FirstSeq:
		return f.list(codeNotHeld)
	case seq > seqOf(clientID):
		return f.list(codeSuperseded)
	}
	f.store(a.ToHolderID, 1, max(f.ttl(), f.grantable(a)))
	return f.list(codeOK, f.ttl())
}

func (f *fakeScripts) force(a Args) []any {
	switch {
	case a.Deadline <= f.now:
		return f.list(codeDeadlinePassed)
	case f.holder != a.Holders[0]:
		return f.list(codeNotHeld)
	}
	f.holder = ""
	return f.list(codeOK, f.publish(a))
}

func (f *fakeScripts) publish(a Args) (subscribers int64) {
	if a.Channel == "" {
		return 0
	}
	return f.subscribers
}

// scriptCase is one script call. Unless it says otherwise, the call has one hold, a lease of 60 s, a distant
// deadline and a channel with one subscriber.
type scriptCase struct {
	name      string
	current   string // the holder before the call, with one hold and a TTL of 120 s
	lastToken int64  // as its distance from future
	script    string
	args      Args          // HolderID defaults to c:go:5
	deadline  time.Duration // from now
	reserve   time.Duration // from now
	noChannel bool

	reply string // see formatReply
	key   string // afterwards: holder ID, hold count and TTL
}

const testHandle = "h:detached:0"

var scriptCases = func() []scriptCase {
	const (
		earlier, same, later, foreign = "c:go:4", "c:go:5", "c:go:6", "d:go:1"
		passed, soon                  = -time.Second, 20 * time.Second
	)
	detach := Args{ToHolderID: testHandle}
	handoff := Args{ToHolderID: later, Lease: 3 * time.Minute, FirstSeq: 4}
	resume := Args{HolderID: testHandle, ToHolderID: same, FirstSeq: 4}
	force := Args{Holders: []string{foreign}}
	return []scriptCase{
		{script: "acquire", name: "free", reply: "now", key: "c:go:5 1 60s"},
		{script: "acquire", name: "near its deadline", deadline: soon, reply: "now", key: "c:go:5 1 20s"},
		{script: "acquire", name: "after its deadline", deadline: passed, reply: "[3 now]"},
		{script: "acquire", name: "busy", current: foreign, reply: "[2 now 120s d:go:1]", key: "d:go:1 1 120s"},
		{script: "acquire", name: "reserved", current: "done.c:go:4", reply: "[2 now 120s done.c:go:4]", key: "done.c:go:4 1 120s"},
		{script: "acquire", name: "takes over", current: earlier, reply: "now", key: "c:go:5 1 60s"},
		{script: "acquire", name: "adds a hold", current: same, args: Args{Writes: 2}, reply: "now", key: "c:go:5 2 120s"},
		{script: "acquire", name: "superseded", current: later, reply: "[4 now]", key: "c:go:6 1 120s"},

		{script: "acquire_fenced", name: "free", lastToken: 7, reply: "[1 now 60s 8]", key: "c:go:5 1 60s"},
		{script: "acquire_fenced", name: "after its deadline", deadline: passed, reply: "[3 now]"},
		{script: "acquire_fenced", name: "busy", current: foreign, reply: "[2 now 120s d:go:1]", key: "d:go:1 1 120s"},
		{script: "acquire_fenced", name: "takes over", current: earlier, reply: "[1 now 60s 1]", key: "c:go:5 1 60s"},
		{script: "acquire_fenced", name: "adds a hold", current: same, args: Args{Writes: 2}, reply: "[1 now 120s 1]", key: "c:go:5 2 120s"},
		{script: "acquire_fenced", name: "other holds lost", args: Args{Writes: 2, CurrentHolderID: same}, reply: "[0 now]"},
		{script: "acquire_fenced", name: "next caller", current: same, args: Args{CurrentHolderID: same}, reply: "[1 now 120s 1]", key: "c:go:5 1 120s"},
		{script: "acquire_fenced", name: "lost before the next caller", current: foreign, args: Args{CurrentHolderID: same}, reply: "[0 now]", key: "d:go:1 1 120s"},
		{script: "acquire_fenced", name: "superseded", current: later, reply: "[4 now]", key: "c:go:6 1 120s"},
		{script: "acquire_fenced", name: "out of tokens", lastToken: MaxToken - future, reply: "[6 now]"},

		{script: "update", name: "keeps a longer TTL", current: same, args: Args{Writes: 3}, reply: "[1 now 120s]", key: "c:go:5 3 120s"},
		{script: "update", name: "extends", current: same, args: Args{Lease: 3 * time.Minute}, reply: "[1 now 180s]", key: "c:go:5 1 180s"},
		{script: "update", name: "near its deadline", current: same, args: Args{Lease: time.Hour}, deadline: 3 * time.Minute, reply: "[1 now 180s]", key: "c:go:5 1 180s"},
		{script: "update", name: "after its deadline", current: same, deadline: passed, reply: "[3 now]", key: "c:go:5 1 120s"},
		{script: "update", name: "free", reply: "[0 now]"},
		{script: "update", name: "earlier holder", current: earlier, reply: "[0 now]", key: "c:go:4 1 120s"},

		{script: "release", name: "held", current: same, reply: "1"},
		{script: "release", name: "no channel", current: same, noChannel: true, reply: "0"},
		{script: "release", name: "earlier holder", current: earlier, reply: "1"},
		{script: "release", name: "later holder", current: later, reply: "[0 0]", key: "c:go:6 1 120s"},
		{script: "release", name: "another client", current: foreign, reply: "[0 0]", key: "d:go:1 1 120s"},
		{script: "release", name: "free", reply: "[0 0]"},
		{script: "release", name: "reserves", current: same, reserve: soon, reply: "1", key: "done.c:go:5 1 20s"},
		{script: "release", name: "reservation has passed", current: same, reserve: passed, reply: "1"},
		{script: "release", name: "duplicate that reserves", current: "done.c:go:5", reserve: soon, reply: "[0 0]", key: "done.c:go:5 1 120s"},

		{script: "transfer", name: "detach", current: same, args: detach, reply: "[1 now 120s]", key: "h:detached:0 1 120s"},
		{script: "transfer", name: "duplicate detach", current: testHandle, args: detach, reply: "[1 now 120s]", key: "h:detached:0 1 120s"},
		{script: "transfer", name: "detach of another hold", current: earlier, args: detach, reply: "[0 now]", key: "c:go:4 1 120s"},
		{script: "transfer", name: "after its deadline", current: same, args: detach, deadline: passed, reply: "[3 now]", key: "c:go:5 1 120s"},
		{script: "transfer", name: "handoff", current: same, args: handoff, reply: "[1 now 180s]", key: "c:go:6 1 180s"},
		{script: "transfer", name: "duplicate handoff", current: later, args: handoff, reply: "[1 now 120s]", key: "c:go:6 1 120s"},
		{script: "transfer", name: "handoff after the next", current: later, args: Args{HolderID: earlier, ToHolderID: same, FirstSeq: 4}, reply: "[4 now]", key: "c:go:6 1 120s"},
		{script: "transfer", name: "handoff after a lost handoff", current: earlier, args: handoff, reply: "[1 now 180s]", key: "c:go:6 1 180s"},
		{script: "transfer", name: "handoff finds an earlier turn", current: earlier, args: Args{ToHolderID: later, FirstSeq: 5}, reply: "[0 now]", key: "c:go:4 1 120s"},
		{script: "transfer", name: "handoff finds another client", current: foreign, args: handoff, reply: "[0 now]", key: "d:go:1 1 120s"},
		{script: "transfer", name: "handoff finds a handle", current: testHandle, args: handoff, reply: "[0 now]", key: "h:detached:0 1 120s"},
		{script: "transfer", name: "handoff finds a reservation", current: "done." + earlier, args: handoff, reply: "[0 now]", key: "done.c:go:4 1 120s"},
		{script: "transfer", name: "handoff after a loss", args: handoff, reply: "[0 now]"},
		{script: "transfer", name: "resume", current: testHandle, args: resume, reply: "[1 now 120s]", key: "c:go:5 1 120s"},
		{script: "transfer", name: "retried resume", current: earlier, args: resume, reply: "[1 now 120s]", key: "c:go:5 1 120s"},
		{script: "transfer", name: "superseded resume", current: later, args: resume, reply: "[4 now]", key: "c:go:6 1 120s"},
		{script: "transfer", name: "resume finds an older hold", current: "c:go:3", args: resume, reply: "[0 now]", key: "c:go:3 1 120s"},
		{script: "transfer", name: "resume finds another client", current: foreign, args: resume, reply: "[0 now]", key: "d:go:1 1 120s"},
		{script: "transfer", name: "free", args: resume, reply: "[0 now]"},
		{script: "transfer", name: "restore extends", current: earlier, args: Args{ToHolderID: testHandle, FirstSeq: 4, Lease: 3 * time.Minute}, reply: "[1 now 180s]", key: "h:detached:0 1 180s"},

		{script: "force", name: "held", current: foreign, args: force, reply: "[1 now 1]"},
		{script: "force", name: "next holder", current: same, args: force, reply: "[0 now]", key: "c:go:5 1 120s"},
		{script: "force", name: "after its deadline", current: foreign, args: force, deadline: passed, reply: "[3 now]", key: "d:go:1 1 120s"},
	}
}()

const scriptCaseTTL = 120 * time.Second

// argsWithDefaults returns the arguments of a call that is sent now.
func (c scriptCase) argsWithDefaults() Args {
	a, now := c.args, time.Now()
	a.Key = "lock"
	a.HolderID = cmp.Or(a.HolderID, "c:go:5")
	a.Writes = cmp.Or(a.Writes, 1)
	a.Lease = cmp.Or(a.Lease, time.Minute)
	a.Deadline = now.Add(cmp.Or(c.deadline, time.Hour)).UnixMilli()
	if c.reserve != 0 {
		a.ReservedUntil = now.Add(c.reserve).UnixMilli()
	}
	if !c.noChannel {
		a.Channel = "channel"
	}
	return a
}

// future is a token that is ahead of the server's clock, so the tokens after it count up, as those of the fake do.
const future int64 = 4e15

func TestFakeRepliesAsTheScriptsDo(t *testing.T) {
	rdb := redistest.Start(t).Client(t)
	sub := rdb.Subscribe(t.Context(), "channel")
	defer sub.Close()
	_, err := sub.Receive(t.Context())
	require.NoError(t, err)

	for _, c := range scriptCases {
		t.Run(c.script+"/"+c.name, func(t *testing.T) {
			reply, key := runOnRedis(t, rdb, c)
			require.Equal(t, c.reply, formatReply(reply), "reply of the script")
			require.Equal(t, c.key, key, "key after the script")

			reply, key = runOnFake(c)
			require.Equal(t, c.reply, formatReply(reply), "reply of the fake")
			require.Equal(t, c.key, key, "key after the fake")
		})
	}
}

func runOnFake(c scriptCase) (reply any, key string) {
	f := &fakeScripts{subscribers: 1, token: future + c.lastToken}
	f.tick()
	f.store(c.current, 1, scriptCaseTTL.Milliseconds())
	reply = f.run(c.script, c.argsWithDefaults())
	if f.holder != "" {
		key = fmt.Sprint(f.holder, " ", f.count, " ", formatReply(f.ttl()))
	}
	return reply, key
}

func runOnRedis(t *testing.T, rdb *redis.Client, c scriptCase) (reply any, key string) {
	ctx, a := t.Context(), c.argsWithDefaults()
	require.NoError(t, rdb.Del(ctx, a.Key).Err())
	require.NoError(t, rdb.Set(ctx, "token", future+c.lastToken, 0).Err())
	if c.current != "" {
		require.NoError(t, rdb.HSet(ctx, a.Key, c.current, 1).Err())
		require.NoError(t, rdb.PExpire(ctx, a.Key, scriptCaseTTL).Err())
	}
	source := []byte(QueueScript)
	for _, name := range []string{"lib_holder", "lib_token", c.script} {
		text, err := os.ReadFile(filepath.Join("..", "..", "..", "rlock", name+".lua"))
		require.NoError(t, err)
		source = append(source, text...)
	}
	reply, err := rdb.Eval(ctx, string(source), []string{a.Key, "token"}, scriptArgv(c.script, a)...).Result()
	require.NoError(t, err)

	fields, err := rdb.HGetAll(ctx, a.Key).Result()
	require.NoError(t, err)
	for holder, count := range fields {
		key += fmt.Sprint(holder, " ", count, " ", formatReply(rdb.PTTL(ctx, a.Key).Val().Milliseconds()))
	}
	return reply, key
}

// scriptArgv returns the ARGV that package rlock passes to a script.
func scriptArgv(name string, a Args) []any {
	switch name {
	case "acquire_fenced":
		return []any{a.HolderID, a.Deadline, a.Lease.Milliseconds(), a.Writes, 0, a.CurrentHolderID != ""}
	case "release":
		return []any{a.HolderID, a.Channel, a.ReservedUntil}
	case "transfer":
		return []any{a.HolderID, a.ToHolderID, a.Deadline, a.Lease.Milliseconds(), a.FirstSeq}
	case "force":
		return []any{a.Holders[0], a.Channel, a.Deadline}
	}
	return []any{a.HolderID, a.Deadline, a.Lease.Milliseconds(), a.Writes}
}

// formatReply prints a reply so that the time a test takes doesn't show. A server time becomes "now", and a TTL is
// rounded up to 20 s.
func formatReply(reply any) string {
	const ttlUnit = 20_000
	switch v := reply.(type) {
	case []any:
		var elements []string
		for _, element := range v {
			elements = append(elements, formatReply(element))
		}
		return fmt.Sprint(elements)
	case int64:
		if v > future {
			return fmt.Sprint(v - future)
		}
		if time.Since(time.UnixMilli(v)).Abs() < time.Minute {
			return "now"
		}
		if v > 1000 {
			return fmt.Sprintf("%ds", (v+ttlUnit-1)/ttlUnit*ttlUnit/1000)
		}
	}
	return fmt.Sprint(reply)
}
