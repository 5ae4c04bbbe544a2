package inspect

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"
)

// result is the reply of inspect.lua, indexed by label.
type result map[string]any

func parseResult(val any) result {
	list, _ := val.([]any)
	a := make(result, len(list)/2)
	for i := 0; i+1 < len(list); i += 2 {
		if label, ok := list[i].(string); ok {
			a[label] = list[i+1]
		}
	}
	return a
}

func (a result) has(label string) bool { return a[label] != nil }

func (a result) text(label string) string {
	s, _ := a[label].(string)
	return s
}

// number returns the value of label as an integer, or 0 if it isn't one.
func (a result) number(label string) int64 {
	switch v := a[label].(type) {
	case int64:
		return v
	case string:
		return parseInt(v)
	}
	return 0
}

func (a result) list(label string) []any {
	l, _ := a[label].([]any)
	return l
}

// strings returns the value of label as a list of strings. Elements of other types are empty.
func (a result) strings(label string) []string {
	l := a.list(label)
	ss := make([]string, len(l))
	for i, v := range l {
		ss[i], _ = v.(string)
	}
	return ss
}

// listening returns the number of subscribers of the channel with the given index in channels.
func (a result) listening(channel int) (n int64) {
	if l := a.list("listening"); channel < len(l) {
		n, _ = l[channel].(int64)
	}
	return n
}

// watchers estimates how many connections subscribe to all channels, as Watch does. They don't reveal the kind of
// primitive.
func (a result) watchers() int64 {
	fewest := a.listening(0)
	for n := range a.list("listening") {
		fewest = min(fewest, a.listening(n))
	}
	return fewest
}

// parseInt parses a count or a score, which may have an exponent. It returns 0 for anything else.
func parseInt(s string) int64 {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || f > 1<<62 || f < -1<<62 {
		return 0
	}
	return int64(f)
}

// neverExpires is the score of a permit without lease.
const neverExpires = 922337203685477

// Modes of a read-write lock.
const (
	read  = "read"
	write = "write"
)

// readInfo converts a reply of inspect.lua to an Info. lease is that of the inspecting client.
func readInfo(name, key string, val any, lease time.Duration) Info {
	a := parseResult(val)
	now := a.number("now")
	i := Info{
		Name:          name,
		Key:           key,
		Type:          a.text("type"),
		At:            time.UnixMilli(now),
		TTL:           ttl(a.number("ttl")),
		Token:         a.number("token"),
		QueueLen:      int(a.number("waiting")),
		QueuedClients: int(a.number("queued")),
		Watchers:      a.watchers(),
		isElection:    a.has("election"),
	}
	for n := range a.list("listening") {
		i.Listeners = max(i.Listeners, a.listening(n)) // not the sum: a watcher subscribes to all channels
	}
	i.readQueue(a, now)
	i.Writers, i.Readers = waiters(a.strings("writers"), now), waiters(a.strings("readers"), now)
	switch i.Type {
	case "none":
		i.readAbsent(a, now)
	case "hash":
		i.readHash(a)
	case "string":
		if value := a.text("quota"); quotaFormat.MatchString(value) {
			i.readQuota(value)
		} else {
			i.readNumber(a, now)
		}
	default:
		i.Kind = Unknown
	}
	i.readJob(a.text("job"), lease)
	return i
}

// ttl converts a reply of PTTL to a duration.
func ttl(ms int64) time.Duration {
	if ms == -1 {
		return -1
	}
	return time.Duration(max(ms, 0)) * time.Millisecond
}

func (i *Info) readQueue(a result, now int64) {
	q := a.strings("queue")
	for n := 0; n+2 < len(q); n += 3 {
		timeout, heartbeat := parseInt(q[n+1]), q[n+2]
		w := Waiter{Owner: q[n], Alive: timeout > now}
		if q[n+1] != "" {
			w.Until = time.UnixMilli(timeout)
		}
		if heartbeat != "" {
			w.Alive = parseInt(heartbeat) >= now
		}
		i.Queue = append(i.Queue, w)
	}
}

// waiters converts a flat list of IDs and expiry times. It skips the empty ID, which is not a waiter.
func waiters(flat []string, now int64) (ws []Waiter) {
	for n := 0; n+1 < len(flat); n += 2 {
		if until := parseInt(flat[n+1]); flat[n] != "" {
			ws = append(ws, Waiter{Owner: flat[n], Until: time.UnixMilli(until), Alive: until > now})
		}
	}
	// Redis orders them by expiry, which every heartbeat changes.
	slices.SortFunc(ws, func(a, b Waiter) int { return strings.Compare(a.Owner, b.Owner) })
	return ws
}

// readAbsent derives the kind from the helper keys when the main key doesn't exist.
func (i *Info) readAbsent(a result, now int64) {
	switch {
	case i.QueueLen > 0:
		i.Kind = FairLock
	case len(i.Writers)+len(i.Readers) > 0:
		i.Kind = RWLock
	case a.has("leases"):
		i.Kind = ExpirableSemaphore
		i.readPermits(a, now)
	case a.has("token"):
		i.Kind = FencedLock
	default:
		i.Kind = Free
	}
}

func (i *Info) readHash(a result) {
	fields := a.strings("fields")
	at := func(name string) (string, bool) {
		for n := 0; n+1 < len(fields); n += 2 {
			if fields[n] == name {
				return fields[n+1], true
			}
		}
		return "", false
	}
	mode, _ := at("mode")
	rate, limited := at("rate")
	interval, _ := at("interval")
	switch {
	case mode == read || mode == write:
		i.Kind, i.Mode, i.HolderCount = RWLock, mode, int(a.number("len"))-1
		i.readReadersAndWriter(fields, a.list("lives"))
	case limited && isNumber(rate) && isNumber(interval):
		i.Kind = RateLimiter
		i.Rate = &Rate{Permits: parseInt(rate), Interval: time.Duration(parseInt(interval)) * time.Millisecond, Available: -1}
		kind, _ := at("type")
		keep, _ := at("keepAliveTime")
		i.Rate.PerClient = kind == "1"
		i.Rate.KeepAlive = time.Duration(parseInt(keep)) * time.Millisecond
		if a.has("left") {
			i.Rate.Available = a.number("left")
		}
	case isLockHash(fields):
		i.Kind, i.HolderCount = Lock, 1
		i.Holders = []Holder{newHolder(fields[0], parseInt(fields[1]), "", i.TTL)}
		switch {
		case i.QueueLen > 0:
			i.Kind = FairLock
		case a.has("token"):
			i.Kind = FencedLock
		}
	default:
		i.Kind = Unknown
	}
}

// isLockHash reports whether the flat list of fields is one holder ID with a positive hold count.
func isLockHash(fields []string) bool {
	return len(fields) == 2 && strings.Contains(fields[0], ":") && isNumber(fields[1]) && parseInt(fields[1]) > 0
}

// newHolder parses a field of a lock's hash.
func newHolder(field string, count int64, mode string, ttl time.Duration) Holder {
	owner, done := strings.CutPrefix(field, "done.")
	return Holder{Owner: owner, Done: done, Count: count, Mode: mode, TTL: ttl}
}

// readReadersAndWriter lists the holders of a read-write lock, the writer first.
func (i *Info) readReadersAndWriter(fields []string, readerTTLs []any) {
	next := 0
	for n := 0; n+1 < len(fields); n += 2 {
		if fields[n] == "mode" {
			continue
		}
		h := newHolder(fields[n], parseInt(fields[n+1]), read, i.TTL)
		if owner, ok := strings.CutSuffix(h.Owner, ":write"); ok {
			h.Owner, h.Mode = owner, write
		} else if next < len(readerTTLs) {
			ms, _ := readerTTLs[next].(int64)
			h.TTL = ttl(ms)
			next++
		}
		i.Holders = append(i.Holders, h)
	}
	slices.SortStableFunc(i.Holders, func(a, b Holder) int { return -strings.Compare(a.Mode, b.Mode) })
}

func (i *Info) readNumber(a result, now int64) {
	text := a.text("text")
	i.Value = parseInt(text)
	switch {
	case !isNumber(text):
		i.Kind = Unknown
	case a.has("leases"):
		i.Kind = ExpirableSemaphore
		i.Value += a.number("expired") // even if no script has reclaimed them yet
		i.readPermits(a, now)
	case i.Value < 1, i.QueuedClients > 0, a.listening(0) > a.watchers(): // a latch is deleted at 0, and has no queue
		i.Kind = Semaphore
	case a.has("opened"), a.listening(1) > a.watchers():
		i.Kind = Latch
	default:
		i.Kind = Counter
	}
}

// readPermits lists the acquired permits that haven't expired.
func (i *Info) readPermits(a result, now int64) {
	i.PermitCount = int(a.number("leased") - a.number("expired"))
	flat := a.strings("leases")
	for n := 0; n+1 < len(flat); n += 2 {
		expires := parseInt(flat[n+1])
		if expires <= now {
			continue
		}
		p := Permit{ID: hex.EncodeToString([]byte(flat[n]))}
		if expires < neverExpires {
			p.Expires = time.UnixMilli(expires)
		}
		i.Permits = append(i.Permits, p)
	}
}

func isNumber(s string) bool {
	_, err := strconv.ParseInt(s, 10, 64)
	return err == nil
}
