package server

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	mini "github.com/alicebob/miniredis/v2/server"
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// interpreter is one Lua, which runs one script at a time.
type interpreter struct {
	state *lua.LState
	sha   string // of the script that runs
	// call executes a command for the script.
	call func(args []string) (any, error)
}

// idle is the interpreters that run no script. Under the race detector, a sync.Pool would drop every fourth of them.
var idle = make(chan *interpreter, 64)

func takeInterpreter() *interpreter {
	select {
	case it := <-idle:
		return it
	default:
		return newInterpreter()
	}
}

func (it *interpreter) putBack() {
	it.call = nil // or it would keep its server reachable
	select {
	case idle <- it:
	default:
	}
}

func newInterpreter() *interpreter {
	it := &interpreter{state: lua.NewState(lua.Options{SkipOpenLibs: true})}
	l := it.state
	for name, open := range map[string]lua.LGFunction{
		lua.BaseLibName: lua.OpenBase, lua.TabLibName: lua.OpenTable, lua.StringLibName: lua.OpenString, lua.MathLibName: lua.OpenMath,
	} {
		l.Push(l.NewFunction(open))
		l.Push(lua.LString(name))
		l.Call(1, 0)
	}
	speedUpMatch(l)
	redis := l.NewTable()
	l.SetFuncs(redis, map[string]lua.LGFunction{
		"call":               func(l *lua.LState) int { return it.redisCall(true) },
		"pcall":              func(l *lua.LState) int { return it.redisCall(false) },
		"error_reply":        func(l *lua.LState) int { return reply(l, "err", l.CheckString(1)) },
		"status_reply":       func(l *lua.LState) int { return reply(l, "ok", l.CheckString(1)) },
		"replicate_commands": func(l *lua.LState) int { l.Push(lua.LTrue); return 1 },
		"sha1hex":            func(l *lua.LState) int { l.Push(lua.LString(hash(l.CheckString(1)))); return 1 },
	})
	l.SetGlobal("redis", redis)
	l.SetGlobal("server", redis)
	strict := l.NewTable() // a script may not make globals, nor read what isn't there
	l.SetFuncs(strict, map[string]lua.LGFunction{
		"__newindex": func(l *lua.LState) int {
			l.RaiseError("Attempt to modify a readonly table")
			return 0
		},
		"__index": func(l *lua.LState) int {
			l.RaiseError("Script attempted to access nonexistent global variable '%s'", l.ToString(2))
			return 0
		},
	})
	l.SetMetatable(l.Get(lua.GlobalsIndex), strict)
	return it
}

// reply makes a table that stands for an error or a status.
func reply(l *lua.LState, kind, text string) int {
	t := l.NewTable()
	if kind == "err" && !strings.Contains(text, " ") {
		text = "ERR " + text
	}
	t.RawSetString(kind, lua.LString(strings.TrimPrefix(text, "-")))
	l.Push(t)
	return 1
}

// redisCall is redis.call, which raises errors, and redis.pcall.
func (it *interpreter) redisCall(raise bool) int {
	l := it.state
	args := make([]string, l.GetTop())
	for i := range args {
		switch a := l.Get(i + 1).(type) {
		case lua.LString:
			args[i] = string(a)
		case lua.LNumber:
			args[i] = formatNumber(float64(a), args[:i])
		default:
			return it.failed(raise, "ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	v, err := it.call(args)
	if err == nil {
		l.Push(toLua(l, v))
		return 1
	}
	text := err.Error()
	if strings.HasPrefix(text, "ERR unknown command") {
		text = "ERR Unknown Redis command called from script"
	}
	return it.failed(raise, text)
}

// formatNumber returns the text of a Lua number that follows the given words of a command. Redis 7.2.4 writes round
// numbers such as 1e8 with an exponent, and then rejects them as integers. Here that happens to every expiry and
// increment, so that any test finds a script that doesn't format them itself.
func formatNumber(n float64, before []string) string {
	isAmount := len(before) == 2 && slices.Contains([]string{"PEXPIRE", "PEXPIREAT", "INCRBY", "DECRBY"}, before[0])
	isOption := len(before) > 3 && before[len(before)-1] == "PX"
	if isAmount || isOption {
		return strconv.FormatFloat(n, 'e', -1, 64)
	}
	return strconv.FormatFloat(n, 'g', 17, 64)
}

// failed raises an error of a call, or returns it.
func (it *interpreter) failed(raise bool, text string) int {
	l := it.state
	t := l.NewTable()
	t.RawSetString("err", lua.LString(text))
	if raise {
		t.RawSetString("err", lua.LString(fmt.Sprintf("%s script: %s, on @user_script:%s.", text, it.sha, strings.Trim(l.Where(1), ": "))))
		l.Error(t, 0)
	}
	l.Push(t)
	return 1
}

func toLua(l *lua.LState, v any) lua.LValue {
	switch v := v.(type) {
	case nil:
		return lua.LFalse
	case int:
		return lua.LNumber(v)
	case string:
		return lua.LString(v)
	case mini.Simple:
		t := l.NewTable()
		t.RawSetString("ok", lua.LString(v))
		return t
	case []any:
		t := l.CreateTable(len(v), 0)
		for _, e := range v {
			t.Append(toLua(l, e))
		}
		return t
	}
	panic(fmt.Sprintf("server: miniredis answers a %T", v))
}

// write returns a client with what a script has returned.
func write(c *mini.Peer, v lua.LValue) {
	switch v := v.(type) {
	case lua.LString:
		c.WriteBulk(string(v))
	case lua.LNumber:
		c.WriteInt(int(v))
	case lua.LBool:
		if v {
			c.WriteInt(1)
		} else {
			c.WriteNull()
		}
	case *lua.LTable:
		if text, ok := v.RawGetString("err").(lua.LString); ok {
			c.WriteError(string(text))
			return
		}
		if text, ok := v.RawGetString("ok").(lua.LString); ok {
			c.WriteInline(string(text))
			return
		}
		n := 0
		for v.RawGetInt(n+1) != lua.LNil { // it ends at its first nil
			n++
		}
		c.WriteLen(n)
		for i := range n {
			write(c, v.RawGetInt(i+1))
		}
	default:
		c.WriteNull()
	}
}

var (
	compiled sync.Map                                                              // scripts by their text
	titles   sync.Map                                                              // what they are called, by hash
	title    = regexp.MustCompile(`(?m)(?:\A|^(?:[^-\n].*)?\n)-- ([a-z_]+\.lua):`) // the first line of a comment
)

func compile(script string) (*lua.FunctionProto, error) {
	if p, ok := compiled.Load(script); ok {
		return p.(*lua.FunctionProto), nil
	}
	text := script
	if strings.HasPrefix(text, "#!") { // flags: its first line is no Lua
		_, text, _ = strings.Cut(text, "\n")
	}
	chunk, err := parse.Parse(strings.NewReader(text), "user_script")
	if err != nil {
		return nil, err
	}
	p, err := lua.Compile(chunk, "user_script")
	if err != nil {
		return nil, err
	}
	compiled.Store(script, p)
	for _, t := range title.FindAllStringSubmatch(text, -1) { // the last one: several scripts open with the same file
		titles.Store(hash(script), t[1])
	}
	return p, nil
}

// eval runs a script with the words behind its text or hash: the number of keys, the
// keys, the arguments.
func eval(c *mini.Peer, script, sha string, words []string, call func(args []string) (any, error)) {
	p, err := compile(script)
	if err != nil {
		c.WriteError("ERR Error compiling script (new function): " + err.Error())
		return
	}
	n, err := strconv.Atoi(words[0])
	if err != nil || n < 0 || n >= len(words) {
		c.WriteError("ERR Number of keys can't be greater than number of args")
		return
	}
	it := takeInterpreter()
	defer it.putBack()
	it.sha, it.call = sha, call
	l := it.state
	defer l.SetTop(0)
	globals := l.Get(lua.GlobalsIndex).(*lua.LTable)
	globals.RawSetString("KEYS", list(l, words[1:n+1]))
	globals.RawSetString("ARGV", list(l, words[n+1:]))
	l.Push(l.NewFunctionFromProto(p))
	if err := l.PCall(0, 1, nil); err != nil {
		text := err.Error()
		if raised, ok := err.(*lua.ApiError); ok { //nolint:errorlint // PCall returns nothing else
			text = "ERR " + raised.Object.String() + " script: " + sha
			if t, ok := raised.Object.(*lua.LTable); ok {
				text = t.RawGetString("err").String()
			}
		}
		c.WriteError(text)
		return
	}
	write(c, l.Get(-1))
}

func list(l *lua.LState, words []string) *lua.LTable {
	t := l.CreateTable(len(words), 0)
	for _, w := range words {
		t.Append(lua.LString(w))
	}
	return t
}

// inner executes the commands of scripts.
type inner struct {
	peer *mini.Peer
	out  bytes.Buffer
	in   *bufio.Reader
	w    *bufio.Writer
}

func newInner() *inner {
	i := &inner{}
	i.in, i.w = bufio.NewReader(&i.out), bufio.NewWriter(&i.out)
	i.peer = mini.NewPeer(i.w)
	return i
}

func (i *inner) run(s *mini.Server, args []string) (any, error) {
	s.Dispatch(i.peer, args)
	i.peer.Flush()
	return mini.ParseReply(i.in)
}
