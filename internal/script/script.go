package script

import (
	"crypto/fips140"
	"crypto/sha1"
	"embed"
	"encoding/hex"
	"slices"
	"strings"
	"time"
)

// Script is a Lua script, built from one or more .lua files.
type Script struct {
	name    string
	plain   text
	sharded text // the same, with SPUBLISH for PUBLISH
}

// text is the source of a script and its hash for EVALSHA.
type text struct {
	src string
	sha any // a string, converted once for the arguments of go-redis
}

func newText(src string) text {
	// Redis names scripts by their SHA-1. The hash protects nothing, so it is exempt from GODEBUG=fips140=only.
	var sum [sha1.Size]byte
	fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(src)) })
	return text{src, hex.EncodeToString(sum[:])}
}

// New returns a script. It must be safe to run repeatedly, at any time. On a cluster with sharded pub/sub,
// 'PUBLISH' in single quotes is replaced by 'SPUBLISH'.
func New(name, src string) *Script {
	// Two texts instead of an argument: managed services want to see which
	// commands a script calls.
	s := &Script{name: name, plain: newText(src), sharded: newText(strings.ReplaceAll(src, "'PUBLISH'", "'SPUBLISH'"))}
	All = append(All, s)
	return s
}

// Load returns a script of the concatenated files, named after the last one.
func Load(files embed.FS, names ...string) *Script {
	return New(names[len(names)-1], Read(files, names...))
}

// Read returns the concatenated files. It panics if one is missing. Scripts are built at program start, so
// any test detects that.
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

// Module returns the definition of a Lua function load_<name>, which runs src and returns its result. Redis creates a
// script's functions anew at every call, so those that most calls don't need belong in a module.
func Module(name, src string) string { return "local function load_" + name + "()\n" + src + "end\n" }

// All lists the scripts of the program, so that tests can recognize them on the wire. It is filled at program start.
var All []*Script

// Name returns the script's file name, for errors and logs.
func (s *Script) Name() string { return s.name }

// Source returns the script's source, with plain PUBLISH.
func (s *Script) Source() string { return s.plain.src }

// Call is a script with its keys and arguments.
type Call struct {
	// Inline marks a call that is sent on the caller's goroutine, where it can't be canceled. It waits at most
	// 50 ms for a reply, and then gives up the connection. Set it only if CanSendInline returns true.
	Inline bool
	// Charges marks a call whose every run has a cost. Do doesn't retry it if too few replicas acknowledge it.
	Charges bool
	// IsNew marks a call as new work, for which Do waits for a turn.
	IsNew bool

	script   *Script
	keys     []string
	argv     []any
	granted  func(val any) bool // see Replicated
	readOnly bool               // see ReadOnly
	timeout  time.Duration      // for the reply; 0 means the read timeout
}

// NewCall returns a call. There must be at least one key. If it matters whether the call has run, its first argument
// must be a string, an int64 or a uint64; see command.
func NewCall(s *Script, keys []string, argv ...any) Call {
	return Call{script: s, keys: keys, argv: argv}
}

// Extended returns the call with s in place of its script, and with further arguments.
func (c Call) Extended(s *Script, argv ...any) Call {
	c.script, c.argv = s, slices.Concat(c.argv, argv)
	return c
}

// Reply is the outcome of a call.
type Reply struct {
	// Val is the script's result, if Err is nil or Unconfirmed is set.
	Val any
	// SentAt is the time just before the first attempt that may have run. A lease counts from it.
	SentAt time.Time
	// Resent reports that an earlier attempt may have run before the one that got the reply.
	Resent bool
	// MaybeRan reports that, despite Err, an attempt may have run or may still run.
	MaybeRan bool
	// PartiallyRan reports that the script failed midway, for example on a missing ACL permission. Its earlier
	// writes remain, so the caller of an acquire must undo them.
	PartiallyRan bool
	// Unconfirmed reports that the script ran, but too few replicas acknowledged its grant, or WAIT was rejected.
	Unconfirmed bool
	// Err is why the call failed. It is a *NotReplicatedError if too few replicas acknowledged
	// a grant. See Call.Replicated.
	Err error

	isRejected bool      // the last attempt was, and a retry would be too
	leftAt     time.Time // when its batch left; zero if it had none
}

// ShouldRetry reports whether a retry may succeed: there was no reply, the error is temporary, or replicas
// didn't acknowledge a grant.
func (r Reply) ShouldRetry() bool {
	return r.Err != nil && (r.MaybeRan && !r.isRejected || Temporary(r.Err))
}

// Int returns the result as an integer, or 0 if it is something else.
func (r Reply) Int() int64 {
	n, _ := r.Val.(int64)
	return n
}
