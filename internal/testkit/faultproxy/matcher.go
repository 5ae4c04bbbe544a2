package faultproxy

import (
	"slices"
	"strings"
)

// subscribing lists the commands that get one confirmation per channel. The command name is also the first element
// of each confirmation.
var subscribing = map[string]struct {
	set  string // which kind of subscription it changes
	adds bool
}{
	"subscribe":    {"channel", true},
	"unsubscribe":  {"channel", false},
	"psubscribe":   {"pattern", true},
	"punsubscribe": {"pattern", false},
	"ssubscribe":   {"shard", true},
	"sunsubscribe": {"shard", false},
}

// record is a forwarded request that still awaits replies, or a marker for a request that was not forwarded. A
// marker takes effect once all earlier requests have their replies.
type record struct {
	name   string // lower case
	cmd    []string
	fault  *Fault
	marker bool
	hit    bool // the fault was counted

	begun     bool // some confirmations of a subscribing command have arrived
	remaining int  // confirmations still expected
}

func newRecord(cmd []string, fault *Fault) *record {
	return &record{name: strings.ToLower(cmd[0]), cmd: cmd, fault: fault}
}

func (r *record) subscribes() bool {
	_, ok := subscribing[r.name]
	return ok
}

// matcher finds the request that a reply belongs to. Each request gets one reply, in order, except in pub/sub:
//
//   - In RESP3, messages and other notifications are push values that belong to no request. A subscribing command
//     gets one push per channel, in order, or one ordinary error. Every other value is an ordinary reply.
//   - In RESP2, the same content arrives as plain arrays. Messages are recognized by their first word while the
//     connection has subscriptions, when the server accepts few other commands. Confirmations are recognized by
//     their first word when a subscribing command is next in the queue.
//
// UNSUBSCRIBE without channels gets one confirmation per subscription, so the matcher tracks subscriptions. Inside
// MULTI a subscribing command gets the usual QUEUED, and its confirmations are nested in the reply to EXEC.
type matcher struct {
	waiting []*record
	resp3   bool
	subs    map[string]map[string]bool // set -> names
}

func (m *matcher) push(r *record) { m.waiting = append(m.waiting, r) }

func (m *matcher) head() *record {
	if len(m.waiting) == 0 {
		return nil
	}
	return m.waiting[0]
}

func (m *matcher) pop() *record {
	r := m.waiting[0]
	m.waiting[0] = nil
	m.waiting = m.waiting[1:]
	return r
}

// subscribed reports whether the connection has subscriptions.
func (m *matcher) subscribed() bool {
	for _, names := range m.subs {
		if len(names) > 0 {
			return true
		}
	}
	return false
}

// reply returns the request that v belongs to, or nil if v is unsolicited. It removes a request from the queue once
// all its replies have arrived.
func (m *matcher) reply(v value) *record {
	isPush := v.kind() == '>'
	if isPush || v.kind() == '*' && !m.resp3 {
		// In RESP2, messages and confirmations occur only with current or pending subscriptions.
		if isPush || m.subscribed() || m.head() != nil && m.head().subscribes() {
			if r, ok := m.pubsub(v, isPush); ok {
				return r
			}
		}
	}

	// Any other reply completes a subscribing command that has had a confirmation.
	for r := m.head(); r != nil && r.begun; r = m.head() {
		m.pop()
	}
	if m.head() == nil || m.head().marker {
		return nil
	}
	r := m.pop()
	m.follow(r, v)
	return r
}

// pubsub reports whether v is a message or a confirmation, and if so handles it.
func (m *matcher) pubsub(v value, isPush bool) (*record, bool) {
	words := v.words(2)
	if len(words) == 0 {
		return nil, isPush
	}
	word := strings.ToLower(words[0])
	change, confirms := subscribing[word]
	if !confirms {
		isMessage := word == "message" || word == "pmessage" || word == "smessage"
		return nil, isPush || isMessage && m.subscribed()
	}

	name := ""
	if len(words) > 1 {
		name = words[1]
	}
	r := m.head()
	if r == nil || r.marker || r.name != word || len(r.cmd) > 1 && !slices.Contains(r.cmd[1:], name) {
		// Unsolicited: the server ends shard subscriptions when a slot migrates.
		if isPush || m.subscribed() {
			m.note(change.set, name, change.adds)
			return nil, true
		}
		return nil, false
	}
	if !r.begun {
		r.begun = true
		r.remaining = len(r.cmd) - 1
		if r.remaining == 0 {
			r.remaining = max(1, len(m.subs[change.set]))
		}
	}
	m.note(change.set, name, change.adds)
	r.remaining--
	if r.remaining == 0 {
		m.pop()
	}
	return r, true
}

// note tracks subscriptions.
func (m *matcher) note(set, name string, adds bool) {
	if !adds {
		delete(m.subs[set], name)
		return
	}
	if m.subs == nil {
		m.subs = make(map[string]map[string]bool)
	}
	if m.subs[set] == nil {
		m.subs[set] = make(map[string]bool)
	}
	m.subs[set][name] = true
}

// follow tracks commands that change the connection's protocol state.
func (m *matcher) follow(r *record, v value) {
	if v.kind() == '-' || v.kind() == '!' {
		return
	}
	switch r.name {
	case "hello":
		if len(r.cmd) > 1 {
			m.resp3 = r.cmd[1] == "3"
		}
	case "reset":
		m.resp3, m.subs = false, nil
	}
}
