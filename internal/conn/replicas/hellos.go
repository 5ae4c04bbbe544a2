package replicas

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A client with a plain address, or a failover client of the user's, can't ask the sentinels. But it can hear them: each sentinel
// publishes on every server, every 2 s, which primary it names.

const (
	// HelloChannel is where they publish that.
	HelloChannel = "__sentinel__:hello"
	// HelloTime is how long it takes to hear every sentinel.
	HelloTime = 2500 * time.Millisecond

	// maxSentinels bounds what a program that publishes there too can make a client remember.
	maxSentinels = 64
)

// A Hello is one such message.
type Hello struct {
	Sentinel string // its ID
	Primary  string // an address
	Epoch    int64  // of the primary's configuration; each failover raises it
	HeardAt  time.Time
}

// Hellos has the latest hello of each sentinel.
type Hellos map[string]Hello

// Add adds a message of HelloChannel, unless it is no hello.
func (all Hellos) Add(message string, heardAt time.Time) {
	const sentinelField, hostField, portField, epochField, fieldCount = 2, 5, 6, 7, 8
	fields := strings.Split(message, ",")
	if len(fields) != fieldCount {
		return
	}
	id := fields[sentinelField]
	epoch, err := strconv.ParseInt(fields[epochField], 10, 64)
	if _, isKnown := all[id]; err == nil && (isKnown || len(all) < maxSentinels) {
		all[id] = Hello{Sentinel: id, Primary: net.JoinHostPort(fields[hostField], fields[portField]), Epoch: epoch, HeardAt: heardAt}
	}
}

// after returns the hellos that were heard after the given time.
func (all Hellos) after(since time.Time) (recent []Hello) {
	for _, h := range all {
		if h.HeardAt.After(since) {
			recent = append(recent, h)
		}
	}
	return recent
}

// newest returns the hello with the highest epoch, which the other sentinels will adopt, or the zero Hello.
func newest(hellos []Hello) (h Hello) {
	for _, other := range hellos {
		if h.Sentinel == "" || other.Epoch > h.Epoch {
			h = other
		}
	}
	return h
}

// JudgeHellos returns the verdict of the sentinels that have been heard, or nil if the rule expects none. agreed is the verdict
// if half of the known ones have been heard, and none names another primary. If one does, the primary of the latest count is retired.
func (q *Inquiry) JudgeHellos(now time.Time, heard Hellos, agreed Verdict) Judge {
	r := q.rule
	r.mu.Lock()
	defer r.unlock()
	sentinels := r.surveys.sentinels
	hasWitnesses := sentinels > 0 || r.surveys.failback.isSuspected(now)
	if !hasWitnesses || r.count.History == "" {
		return nil
	}
	recent := heard.after(now.Add(-HelloTime))
	if r.surveys.namesAnother(newest(recent)) {
		r.retireLocked(r.count.History, now)
		return Always(Replaced)
	}
	return func(since time.Time) Verdict {
		witnesses := 0
		for _, h := range recent {
			if h.HeardAt.After(since) {
				witnesses++
			}
		}
		if 2*witnesses < sentinels {
			return Unconfirmed
		}
		return agreed
	}
}

// namesAnother reports whether h names a successor of the primary. The replicas' addresses alone won't do, because a replica may
// announce a host name where a hello has an IP address.
func (s *surveys) namesAnother(h Hello) bool {
	if h.Sentinel == "" || h.Primary == s.named.Primary {
		return false
	}
	isLater := s.named.Sentinel != "" && h.Epoch > s.named.Epoch
	return isLater || slices.Contains(s.replicas, h.Primary) || s.failback.isShownBy(h)
}
