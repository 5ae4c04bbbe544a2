// Package script runs the module's Lua scripts and decides what a missing
// reply means. go-redis resends a script after a lost reply as if nothing had
// happened; here a command goes out with NoRetry, and it is this package that
// sends it again.
package script

import (
	"context"
	"crypto/sha1"
	"embed"
	"encoding/hex"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Script is one .lua file.
type Script struct {
	name    string
	plain   text
	sharded text // the same, publishing by SPUBLISH
}

// text is what Redis is given, and the name that it gives it.
type text struct{ src, sha string }

func newText(src string) text {
	sum := sha1.Sum([]byte(src)) // Redis names scripts by their SHA-1
	return text{src, hex.EncodeToString(sum[:])}
}

// New makes a script. It may run any number of times without harm, at any time. Where it says 'PUBLISH', in these quotes, it says
// 'SPUBLISH' on a cluster with sharded pub/sub.
func New(name, src string) *Script {
	// Two texts instead of an argument: managed services want to see which
	// commands a script calls.
	s := &Script{name: name, plain: newText(src), sharded: newText(strings.ReplaceAll(src, "'PUBLISH'", "'SPUBLISH'"))}
	All = append(All, s)
	return s
}

// Load makes a script of files, one behind the other. It has the name of the last one.
func Load(files embed.FS, names ...string) *Script {
	return New(names[len(names)-1], Read(files, names...))
}

// Read returns the text of files, one behind the other. It panics if one is missing: scripts are made when
// the program starts, so any test shows that.
func Read(files embed.FS, names ...string) (src string) {
	for _, name := range names {
		text, err := files.ReadFile(name)
		if err != nil {
			panic(err)
		}
		src += string(text)
	}
	return src
}

// All are the scripts of the program, for tests that meet them on their way. They are made when it starts.
var All []*Script

// Name is the file's name, for errors and logs.
func (s *Script) Name() string { return s.name }

// Source is the text that Redis is given.
func (s *Script) Source() string { return s.plain.src }

// Call is one request: a script with its keys and arguments.
type Call struct {
	// Inline: it is sent by a caller that can't leave, after IsQuick. It waits for an answer for 50 ms at most,
	// and then gives up the connection.
	Inline bool

	script  *Script
	keys    []string
	argv    []any
	granted func(val any) bool // see Replicated
	timeout time.Duration      // how long it waits for an answer; 0: as long as the go-redis client reads
}

// NewCall makes a request. There is one key at least.
func NewCall(s *Script, keys []string, argv ...any) Call {
	return Call{script: s, keys: keys, argv: argv}
}

// command makes the command for one sending. load sends the text instead of
// its hash, which also loads it: the answer to NOSCRIPT.
func (c *Call) command(ctx context.Context, t text, load bool) command {
	args := append(make([]any, 0, 3+len(c.keys)+len(c.argv)), "evalsha", t.sha, len(c.keys))
	if load {
		args[0], args[1] = "eval", t.src
	}
	for _, key := range c.keys {
		args = append(args, key)
	}
	return command{redis.NewCmd(ctx, append(args, c.argv...)...)}
}

// command is a redis.Cmd that go-redis doesn't send a second time on its own.
type command struct{ *redis.Cmd }

// NoRetry implements redis.Cmder.
func (command) NoRetry() bool { return true }

// Reply is what became of a request.
type Reply struct {
	// Val is the answer of the script, if Err is nil.
	Val any
	// SentAt is the moment before the first copy that may have run was sent:
	// a lease counts from here.
	SentAt time.Time
	// Resent says that an earlier copy may have run before the one that was
	// answered.
	Resent bool
	// MaybeRan says, beside an error, that a copy may have run or may run yet.
	MaybeRan bool
	// PartiallyRan says, beside an error, that the script was stopped on its way, as by a
	// right that its user lacks. What it did before stands: a caller that acquired has
	// to undo it.
	PartiallyRan bool
	// Err is a *NotReplicatedError, with Val beside it, if the script granted
	// what too few replicas have; see Call.Replicated.
	Err error
}

// ShouldRetry reports whether there was no answer, or one that means "later": another copy may have one.
// A grant that replicas haven't confirmed counts, too.
func (r Reply) ShouldRetry() bool { return r.Err != nil && (r.MaybeRan || Temporary(r.Err)) }

// Int is the answer as a number. Scripts of this module answer numbers.
func (r Reply) Int() int64 {
	n, _ := r.Val.(int64)
	return n
}
