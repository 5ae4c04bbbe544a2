package compare

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/integration/simulation/compare/call"
)

const (
	ms        = time.Millisecond
	usualWait = time.Second
)

// A load is what some clients ask of one server. A field that is zero after traffic is left out of the load.
type load struct {
	kind     call.Kind
	clients  int
	channels channels
	traffic  traffic

	names   int           // that each get the traffic; 1 by default
	permits int           // of a semaphore; 1 by default
	reads   int           // the percentage of the calls of a write lock that read instead
	poll    time.Duration // the clients' poll interval; the version's own by default
	guest   guest
}

// channels says which clients may use pub/sub.
type channels string

const (
	all  channels = "channels"
	none channels = "no-channels"
	some channels = "some-channels" // every second client lacks them

	allButOne channels = "one-lacks-channels"

	// Every second client only reads, and the others only write.
	onlyReaders channels = "readers-have-channels"
	onlyWriters channels = "writers-have-channels"

	onlyGuest   channels = "guest-has-channels"
	allButGuest channels = "guest-lacks-channels"
)

// guestIndex stands for the guest among the indexes of the clients.
const guestIndex = -1

// has reports whether the client with index i has channels.
func (c channels) has(i int) bool {
	switch c {
	case none:
		return false
	case some, onlyReaders:
		return i%2 == 0
	case onlyWriters:
		return i%2 == 1
	case allButOne:
		return i != 1
	case onlyGuest:
		return i == guestIndex
	case allButGuest:
		return i != guestIndex
	default:
		return true
	}
}

func (c channels) isMixed() bool { return c != all && c != none }

// traffic is the calls for one name. They arrive at random, or come from workers that never pause.
type traffic struct {
	rate    int // of random arrivals, per second
	workers int // in each client
	hold    time.Duration
	uneven  bool // hold is only the mean
}

func (t traffic) String() string {
	text := fmt.Sprintf("%dx%v", t.rate, t.hold)
	if t.workers > 0 {
		text = fmt.Sprintf("%dworkers-%v", t.workers, t.hold)
	}
	if t.uneven {
		text += "-uneven"
	}
	return text
}

// drawHold returns the length of a hold. Of uneven holds, one in twenty is twenty times as long as the others.
func (t traffic) drawHold(r *rand.Rand) time.Duration {
	const oneIn, factor = 20, 20
	if !t.uneven {
		return t.hold
	}
	short := t.hold * oneIn / (oneIn - 1 + factor)
	if r.IntN(oneIn) == 0 {
		return factor * short
	}
	return short
}

// A guest is one more client, whose calls arrive at random.
type guest struct {
	name string
	kind call.Kind // that of the load by default
	wait time.Duration
	rate int // per second
}

// String returns the name of the load's subtest.
func (l load) String() string {
	parts := []string{string(l.kind), fmt.Sprint(l.clients), string(l.channels), l.traffic.String()}
	if l.names > 0 {
		parts = append(parts, fmt.Sprint(l.names, "names"))
	}
	if l.permits > 0 {
		parts = append(parts, fmt.Sprint(l.permits, "permits"))
	}
	if l.reads > 0 {
		parts = append(parts, fmt.Sprint(l.reads, "%reads"))
	}
	if l.poll > 0 {
		parts = append(parts, fmt.Sprint("poll", l.poll))
	}
	if l.guest.name != "" {
		parts = append(parts, l.guest.name)
	}
	return strings.Join(parts, ",")
}

// keys returns the names that the load uses.
func (l load) keys() []string {
	keys := make([]string, cmp.Or(l.names, 1))
	for i := range keys {
		keys[i] = fmt.Sprint("n", i)
	}
	return keys
}

// A group is the calls of a load that are judged together.
type group string

const (
	everyone   group = "calls"
	readers    group = "reads"
	writers    group = "writes"
	crowd      group = "crowd"
	guestCalls group = "guest"
)

// A stream is calls that ask in the same way.
type stream struct {
	group   group
	kind    call.Kind
	wait    time.Duration
	rate    float64 // per second, over all names
	workers int     // in each client, for each name
}

func (l load) streams() []stream {
	main := stream{
		group:   everyone,
		kind:    l.kind,
		wait:    usualWait,
		rate:    float64(l.traffic.rate * len(l.keys())),
		workers: l.traffic.workers,
	}
	switch {
	case l.reads > 0:
		reads := stream{group: readers, kind: call.Read, wait: usualWait, rate: main.rate * float64(l.reads) / 100}
		main.group = writers
		main.rate -= reads.rate
		return []stream{reads, main}
	case l.guest.name != "":
		main.group = crowd
		return []stream{main, {group: guestCalls, kind: cmp.Or(l.guest.kind, l.kind), wait: l.guest.wait, rate: float64(l.guest.rate)}}
	}
	return []stream{main}
}

// drawClient returns the index of the client that makes the next call of st.
func (l load) drawClient(st stream, r *rand.Rand) int {
	i := r.IntN(l.clients)
	switch {
	case st.group == guestCalls:
		return guestIndex
	case l.channels != onlyReaders && l.channels != onlyWriters:
		return i
	case st.group == readers:
		return i - i%2
	default:
		return i - i%2 + 1
	}
}

// groupOf returns the group of a call of st from the client with index i. If only some clients have channels, one side can gain
// what the other loses, so each side has its own group.
func (l load) groupOf(st stream, i int) group {
	switch {
	case l.channels != some && l.channels != allButOne:
		return st.group
	case l.channels.has(i):
		return st.group + " with channels"
	default:
		return st.group + " without"
	}
}

// groups returns all groups of l.
func (l load) groups() []group {
	var groups []group
	for _, st := range l.streams() {
		groups = append(groups, l.groupOf(st, 0), l.groupOf(st, 1))
	}
	return slices.Compact(groups)
}
