package server

import (
	"regexp"
	"strings"
	"sync"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

var (
	// simpleItem is one item of a Lua pattern that means the same in a regular expression, once classes are replaced.
	simpleItem    = `(?:%[adS]|%\.|\[\^?[0-9:,]+\]|[\w .,:])[*+?]?`
	simplePattern = regexp.MustCompile(`^\^(?:` + simpleItem + `|\((?:` + simpleItem + `)+\))+\$?$`)
	luaClasses    = strings.NewReplacer("%a", "[A-Za-z]", "%d", "[0-9]", "%S", `[^ \t-\r]`, "%.", `\.`)
	translated    sync.Map // Lua pattern -> *regexp.Regexp, which is nil unless the pattern is simple
)

// speedUpMatch makes string.match use cached regular expressions for simple patterns. The interpreter's own compiles
// its pattern at every call, which takes half of a fleet's time.
func speedUpMatch(l *lua.LState) {
	lib := l.GetGlobal("string").(*lua.LTable)
	general := lib.RawGetString("match").(*lua.LFunction).GFunction
	lib.RawSetString("match", l.NewFunction(func(l *lua.LState) int {
		text, re := l.CheckString(1), translate(l.CheckString(2))
		if re == nil || l.GetTop() > 2 || strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
			return general(l)
		}
		groups := re.FindStringSubmatch(text)
		if groups == nil {
			l.Push(lua.LNil)
			return 1
		}
		if len(groups) > 1 {
			groups = groups[1:]
		}
		for _, g := range groups {
			l.Push(lua.LString(g))
		}
		return len(groups)
	}))
}

func translate(pattern string) *regexp.Regexp {
	if re, ok := translated.Load(pattern); ok {
		return re.(*regexp.Regexp)
	}
	var re *regexp.Regexp
	if simplePattern.MatchString(pattern) {
		re = regexp.MustCompile("(?s)" + luaClasses.Replace(pattern))
	}
	translated.Store(pattern, re)
	return re
}
