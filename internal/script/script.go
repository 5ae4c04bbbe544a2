// Package script runs the module's Lua scripts and decides what a missing
// reply means. go-redis resends a script after a lost reply as if nothing had
// happened; here a command goes out with NoRetry, and it is this package that
// sends it again.
package script

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts by their SHA-1
	"embed"
	"encoding/hex"
	"strings"
)

// Script is one .lua file.
type Script struct {
	name    string
	plain   text
	sharded text // the same, publishing by SPUBLISH
	// publishes: the texts differ.
	publishes bool
}

// text is what Redis is given, and the name that it gives it: strings, boxed
// once.
type text struct{ src, sha any }

func newText(src string) text {
	sum := sha1.Sum([]byte(src)) //nolint:gosec // see the import
	return text{src, hex.EncodeToString(sum[:])}
}

// New makes a script. It may run any number of times without harm, at any time. Where it says 'PUBLISH', in these quotes, it says
// 'SPUBLISH' on a cluster with sharded pub/sub.
func New(name, src string) *Script {
	// Two texts instead of an argument: managed services want to see which
	// commands a script calls.
	s := &Script{name: name, plain: newText(src), sharded: newText(strings.ReplaceAll(src, "'PUBLISH'", "'SPUBLISH'"))}
	s.publishes = s.plain != s.sharded
	all = append(all, s)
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

// all are the scripts of the program. They are made when it starts.
var all []*Script

// Texts are those that Redis is given of the scripts called name, or of all where name is
// empty: for tests that meet them on their way.
func Texts(name string) []string {
	var texts []string
	for _, s := range all {
		if s.name == name || name == "" {
			texts = append(texts, s.Source())
		}
	}
	return texts
}

// Name is the file's name, for errors and logs.
func (s *Script) Name() string { return s.name }

// Source is the text that Redis is given.
func (s *Script) Source() string { return s.plain.src.(string) }
