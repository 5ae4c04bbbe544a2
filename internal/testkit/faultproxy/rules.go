package faultproxy

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Match reports whether a rule applies to a request; cmd holds its words as sent. One proxy never calls a Match
// concurrently, so it may keep state. It must not block or call the proxy's methods.
type Match func(cmd []string) bool

// Cmd matches requests by command name, in any case. It skips the script that writes a client's report, which comes at
// a time that a test doesn't control, and would use up a fault that is meant for a call.
func Cmd(names ...string) Match {
	return func(cmd []string) bool {
		isReport := len(cmd) > 4 && strings.HasSuffix(cmd[3], "holdfast:waits")
		return !isReport && slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, cmd[0]) })
	}
}

// Prob matches a request with probability p, in [0, 1]. The same seed gives the
// same sequence of decisions.
func Prob(p float64, seed uint64) Match {
	var mu sync.Mutex // one Match may serve two proxies
	rnd := rand.New(rand.NewPCG(seed, seed))
	return func([]string) bool {
		mu.Lock()
		defer mu.Unlock()
		return rnd.Float64() < p
	}
}

// All matches a request if every one of ms does. It stops at the first mismatch, so put Prob last to apply it only
// to the relevant commands.
func All(ms ...Match) Match {
	return func(cmd []string) bool {
		for _, m := range ms {
			if !m(cmd) {
				return false
			}
		}
		return true
	}
}

// Not matches what m doesn't match.
func Not(m Match) Match {
	return func(cmd []string) bool { return !m(cmd) }
}

type kind int

const (
	pass kind = iota
	dropReply
	dropRequest
	closeAfterForward
	closeBeforeForward
	delayReply
	holdReply
	holdRequest
	rejectRequest
	replaceReply
)

// onRequest reports whether the fault happens before the request is forwarded.
func (k kind) onRequest() bool {
	return k == dropRequest || k == closeBeforeForward || k == holdRequest || k == rejectRequest
}

// Action is what a rule does to a request or its reply.
type Action struct {
	kind  kind
	delay time.Duration
	until <-chan struct{}
	text  string
	// rewrite changes a reply in its wire format.
	rewrite func(raw string) string
}

// The actions without a parameter.
var (
	// Pass only counts the request and hides it from later rules. It is the zero Action.
	Pass = Action{kind: pass}
	// DropReply forwards the request and discards its reply. The connection stays open but delivers no more
	// replies; see the package comment. For SUBSCRIBE and related commands, only the confirmations are discarded.
	DropReply = Action{kind: dropReply}
	// DropRequest discards the request, so the server never sees it. The connection stays open but delivers no more
	// replies; see the package comment.
	DropRequest = Action{kind: dropRequest}
	// CloseAfterForward lets the server run the request, then closes the client's connection instead of replying.
	// Earlier replies are delivered.
	CloseAfterForward = Action{kind: closeAfterForward}
	// CloseBeforeForward closes the client's connection instead of forwarding this and later requests. Replies to
	// earlier requests are delivered first.
	CloseBeforeForward = Action{kind: closeBeforeForward}
)

// Delay delays the reply, and later ones on the connection, by d.
func Delay(d time.Duration) Action { return Action{kind: delayReply, delay: d} }

// HoldReply withholds the reply, and later ones on the connection, until ch is closed.
func HoldReply(ch <-chan struct{}) Action { return Action{kind: holdReply, until: ch} }

// HoldRequest withholds the request, and later ones on the connection, until ch is closed. It is then delivered
// even if the client or Cut has closed the connection, which simulates a delayed duplicate. It is discarded only if
// the proxy or the server's connection is closed.
func HoldRequest(ch <-chan struct{}) Action { return Action{kind: holdRequest, until: ch} }

// Refusal replies with the given error, such as "LOADING Redis is loading …", without forwarding the request.
func Refusal(text string) Action { return Action{kind: rejectRequest, text: text} }

// Misreport forwards the request and replaces its reply with the given error, as a proxy does that times out on a
// command that has run.
func Misreport(text string) Action {
	return Rewrite(func(string) string { return string(errorReply(text)) })
}

// Rewrite forwards the request and passes its reply, in the wire format, through f. It imitates another kind of server.
func Rewrite(f func(raw string) string) Action { return Action{kind: replaceReply, rewrite: f} }

// RewriteText is Rewrite for a reply that is one string, such as that of INFO. Other replies pass unchanged.
func RewriteText(f func(text string) string) Action {
	return Rewrite(func(raw string) string {
		_, text, _ := strings.Cut(raw, "\r\n")
		if text == "" || raw[0] != '$' && raw[0] != '=' {
			return raw
		}
		text = f(strings.TrimPrefix(strings.TrimSuffix(text, "\r\n"), "txt:"))
		return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text)
	})
}

// Subcommand matches a command by its first two words, in any case.
func Subcommand(name, sub string) Match {
	return func(cmd []string) bool {
		return len(cmd) > 1 && strings.EqualFold(cmd[0], name) && strings.EqualFold(cmd[1], sub)
	}
}

// Rule selects requests and the fault to inject for them.
type Rule struct {
	Match Match  // nil matches every request, including connection setup
	Times int    // how many requests it applies to; 0: no limit
	Do    Action // what happens to them
	// Optional allows a rule with Times to match nothing. Otherwise that fails the test, which didn't get its fault.
	Optional bool
}

// Fault is an active rule; see Proxy.Add.
type Fault struct {
	rule  Rule
	set   *ruleSet
	where string // the file and line that added it
	used  int    // guarded by set.mu
	hits  atomic.Int64
	first chan struct{}
	once  sync.Once
}

// Hits returns how often the fault has been injected. A reply fault counts when the reply reaches the proxy, so the
// server has run the request. A request fault counts when the request is due to be forwarded.
func (f *Fault) Hits() int { return int(f.hits.Load()) }

// Done is closed at the first hit.
func (f *Fault) Done() <-chan struct{} { return f.first }

// Remove deactivates the rule. Requests that already matched are not affected: a held one stays held until its
// channel is closed.
func (f *Fault) Remove() { f.set.remove(f) }

func (f *Fault) hit() {
	f.hits.Add(1)
	f.once.Do(func() { close(f.first) })
}

// kindOf returns the kind of the action, or pass if f is nil.
func (f *Fault) kindOf() kind {
	if f == nil {
		return pass
	}
	return f.rule.Do.kind
}

// ruleSet lists the active rules in the order they were added.
type ruleSet struct {
	any atomic.Bool // faults is not empty; lets most requests skip the mutex

	mu     sync.Mutex
	faults []*Fault
}

func (s *ruleSet) add(r Rule) *Fault {
	_, file, line, _ := runtime.Caller(2) // the caller of Proxy.Add
	f := &Fault{rule: r, set: s, where: fmt.Sprint(filepath.Base(file), ":", line), first: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, f)
	s.any.Store(true)
	return f
}

func (s *ruleSet) remove(f *Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = slices.DeleteFunc(s.faults, func(g *Fault) bool { return g == f })
	s.any.Store(len(s.faults) > 0)
}

// unused returns where the rules were added that had to match a request, and didn't.
func (s *ruleSet) unused() (where []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.faults {
		if f.rule.Times > 0 && !f.rule.Optional && f.used == 0 {
			where = append(where, f.where)
		}
	}
	return where
}

// match returns the first rule that applies to cmd, and uses it once.
func (s *ruleSet) match(cmd []string) *Fault {
	if !s.any.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.faults {
		if f.rule.Times > 0 && f.used >= f.rule.Times {
			continue
		}
		if f.rule.Match == nil || f.rule.Match(cmd) {
			f.used++
			return f
		}
	}
	return nil
}
