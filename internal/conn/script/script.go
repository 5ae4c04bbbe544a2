package script

import (
	"crypto/fips140"
	"crypto/sha1"
	"embed"
	"encoding/hex"
	"strings"
	"sync"
)

// Script is a Lua script, built from one or more .lua files.
type Script struct {
	name    string
	plain   Text
	sharded Text // the same, with SPUBLISH for PUBLISH
}

// Text is the source of a script and its hash for EVALSHA.
type Text struct {
	Source string
	Hash   any // a string, converted once for the arguments of go-redis
}

func newText(src string) Text {
	// Redis names scripts by their SHA-1. The hash protects nothing, so it is exempt from GODEBUG=fips140=only.
	var sum [sha1.Size]byte
	fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(src)) })
	return Text{src, hex.EncodeToString(sum[:])}
}

// allMu guards additions to All, because parallel tests make scripts.
var allMu sync.Mutex

// New returns a script. It must be safe to run repeatedly, at any time. On a cluster with sharded pub/sub,
// 'PUBLISH' in single quotes is replaced by 'SPUBLISH'.
func New(name, src string) *Script {
	// Two texts instead of an argument: managed services want to see which
	// commands a script calls.
	s := &Script{name: name, plain: newText(src), sharded: newText(strings.ReplaceAll(src, "'PUBLISH'", "'SPUBLISH'"))}
	allMu.Lock()
	defer allMu.Unlock()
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
func (s *Script) Source() string { return s.plain.Source }

// Publishes reports whether the script's text differs with sharded pub/sub.
func (s *Script) Publishes() bool { return s.plain.Hash != s.sharded.Hash }

// Text returns the script with SPUBLISH if sharded is set, and otherwise with PUBLISH.
func (s *Script) Text(sharded bool) Text {
	if sharded {
		return s.sharded
	}
	return s.plain
}
