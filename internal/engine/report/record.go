package report

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

const (
	// Name is where reports are stored. It goes through the client's name mapper.
	Name = "holdfast:waits"
	// Slow is the age from which a wait or hold is reported.
	Slow = time.Second
	// Interval is the shortest time between two snapshots, and so between two commands.
	Interval = time.Second
	// lifetime is how long a report lasts unless it is replaced.
	lifetime = 20 * time.Second
	// maxCurrentAge is how old a report may be for its waits to count toward a cycle.
	maxCurrentAge = 3 * Interval
)

// Report is what one client has reported. Times are the server's, in Unix milliseconds.
type Report struct {
	Client    string
	Seq       uint64
	WrittenAt int64 // its snapshot was taken no later; ages count back from here
	part
}

// part is the JSON value of one field in Redis.
type part struct {
	TakenAt int64  `json:"takenAt"` // the snapshot was taken no earlier; 0 if that is unknown
	Waits   []Wait `json:"waits,omitempty"`
	Holds   []Hold `json:"holds,omitempty"`
	Omitted int    `json:"omitted,omitempty"` // waits and holds that didn't fit
}

// Item is what waits and holds have in common. It stands for all those of one name, kind and line.
type Item struct {
	ID    uint64    `json:"id"` // of the oldest; unique among the client's waits, or among its holds
	Key   Text      `json:"key"`
	Name  Text      `json:"name,omitempty"` // if it differs from the key
	Kind  string    `json:"kind"`
	Role  hold.Role `json:"role,omitempty"`
	Count int       `json:"count"`
	Age   int64     `json:"ageMs"` // of the oldest
	Where string    `json:"where"`
}

// Hold is a hold or permit.
type Hold struct {
	Item
	Owner Text `json:"owner"` // the holder ID, or the ID of a permit
	// Youngest is the age in ms of the youngest member, so it began at Report.WrittenAt - Youngest. The client's holds
	// of the same key that are too young to be reported count as members here, though not in Count. A change of this
	// field alone is written within refreshInterval.
	Youngest int64 `json:"youngestMs"`
}

// Wait is a blocked call.
type Wait struct {
	Item
	Began     int64    `json:"began"`              // in Unix microseconds by its own clock, so that it never changes
	Inside    []uint64 `json:"inside,omitempty"`   // the holds that enclose it
	Reenters  uint64   `json:"reenters,omitempty"` // the client's holds of this lock up to this one don't block it
	Breakable bool     `json:"breakable,omitempty"`
	Blocker   Text     `json:"blocker,omitempty"` // the holder ID in the last busy reply
	// BehindWriter means that it is a reader whose last attempt was refused because a writer waits.
	BehindWriter bool `json:"behindWriter,omitempty"`
	// Detached means that it runs in a creation of Ensure, which the client's other holds don't wait for.
	Detached bool `json:"detached,omitempty"`
	// IsEnsure marks a call of Ensure. Releases up to a73f5387 store its kind as "lock".
	IsEnsure bool `json:"ensure,omitempty"`
}

// KindEnsure is the kind of a call of Ensure that waits for a creation.
const KindEnsure = "ensure"

// Kinds of locks.
const (
	kindPlain = "lock"
	kindRead  = "read"
	kindWrite = "write"
)

// isLock reports whether the item is about a lock, as opposed to permits or a latch.
func (i *Item) isLock() bool {
	return slices.Contains([]string{kindPlain, "spin", "fair", "fenced", kindRead, kindWrite}, i.Kind)
}

// IsBlockedBy reports whether h, a hold of the same key, keeps w waiting. sameClient is whether one client has both.
func (w *Wait) IsBlockedBy(h *Hold, sameClient bool) bool {
	isOwn := sameClient && h.ID <= w.Reenters && h.isLock()
	bothRead := w.Kind == kindRead && h.Kind == kindRead
	return !isOwn && !bothRead
}

// Hold returns the hold with the given ID, or nil.
func (r *part) Hold(id uint64) *Hold {
	if i := slices.IndexFunc(r.Holds, func(h Hold) bool { return h.ID == id }); i >= 0 {
		return &r.Holds[i]
	}
	return nil
}

// isCurrent reports whether the client was alive a moment before now.
func (r *Report) isCurrent(now int64) bool { return now-r.WrittenAt <= maxCurrentAge.Milliseconds() }

// Text is a string that may not be UTF-8. In JSON it is escaped as in Go, so that it keeps its bytes.
type Text string

// maxText is the length beyond which Shorten abbreviates.
const maxText = 200

// Shorten returns s as a report has it. A long string keeps its beginning, and a hash keeps it distinct.
func Shorten(s string) Text {
	if len(s) <= maxText {
		return Text(s)
	}
	sum := sha256.Sum256([]byte(s))
	return Text(fmt.Sprintf("%s…%x", strings.ToValidUTF8(s[:maxText-20], ""), sum[:8]))
}

// MarshalText implements encoding.TextMarshaler.
func (t Text) MarshalText() ([]byte, error) {
	quoted := strconv.AppendQuote(nil, string(t))
	return quoted[1 : len(quoted)-1], nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Text) UnmarshalText(text []byte) error {
	s, err := strconv.Unquote(`"` + string(text) + `"`)
	*t = Text(s)
	return err
}
