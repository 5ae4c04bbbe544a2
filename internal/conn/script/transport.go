package script

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// Transport carries the commands of one client to Redis. Its errors are classified: each matches ErrUnavailable, ErrDenied,
// ErrClosed, ErrNotReplicated or ErrWrongType, and wraps its cause.
//
// Canceling a context doesn't interrupt a command that has been sent, so the methods that send may block until the read
// timeout. Runner.Do and core.Query return earlier.
type Transport interface {
	// Once makes one attempt, and leaves retries to the caller. After an error, Reply.MaybeRan reports whether the script
	// may have run or may still run.
	Once(ctx context.Context, c Call) Reply
	// Batch makes one attempt of each call and returns the replies in order. It sends one batch to each server, ahead of
	// those that wait. The calls must agree in whether replicas acknowledge them.
	//
	// timeout is the least time for connecting and for the reply. A renewal sets it from its lease, because in a process
	// that is short of CPU time each step of a handshake is slow.
	Batch(ctx context.Context, calls []Call, timeout time.Duration) []Reply
	// Read runs a query. If a demoted primary answers, Read checks again on a new connection, and fails if that leads to a
	// replica too. A client whose address has never led to a primary gets the replica's answer.
	Read(ctx context.Context, q Query) (Value, error)
	// Info makes one attempt to read sections of INFO from the server of key. It leaves out those that the server refuses.
	Info(ctx context.Context, key string, sections ...string) (string, error)
	// Primaries returns the servers that may have keys, for a scan. A dead primary without slots may be among them.
	Primaries(ctx context.Context) ([]Node, error)

	// The other methods don't block.

	// AskAboutRestart asks the server of key in the background whether it has restarted. If that fails, it is repeated until the
	// next call is due, restarts.AskInterval later.
	AskAboutRestart(key string)
	// Server returns the server of key.
	Server(key string) Server
	// MovedAt returns when a reply last arrived while other calls waited for their turn: from the server of key, or from
	// any server if key is empty.
	MovedAt(key string) time.Time
	// CanSendInline reports whether the next command is likely to get a prompt reply: the last one did, and none is
	// in flight. The caller may then set Call.Inline and send on its own goroutine.
	CanSendInline() bool
	// CountsSubscribers reports whether the reply to a script's PUBLISH counts all subscribers. On a cluster without
	// sharded pub/sub, it counts only those of one node.
	CountsSubscribers() bool
	// CheckClosed returns ErrClosed if the go-redis client for key was closed.
	CheckClosed(key string) error
	// ChangedKey returns ErrInvalid once a go-redis hook has changed the key of any command. Nothing may be acquired then.
	ChangedKey() error
}

// Server is what a Transport knows about one Redis server or cluster node.
type Server interface {
	// NodeAddr returns the address of a cluster node. It is empty on a single server, or while the topology is unknown.
	NodeAddr() string
	// Gate returns the gate for new work that grants something, or for other new work.
	Gate(grants bool) *throttle.Gate
	// Need returns how many replicas must acknowledge a grant now. It is 0 until they have been counted.
	Need() int
	// MayWait reports whether Need is positive, or may become so with the next grant.
	MayWait() bool
	// Pause returns an ErrPaused if the client knows that no new hold counts now. Otherwise it returns nil.
	Pause() error
	// PausedAt returns when the server last answered a grant that didn't count because of a pause.
	PausedAt() time.Time
	// Err returns an ErrUnavailable if the latest command to the server has failed or is overdue, with no reply since, or if
	// grants are paused.
	// Otherwise it returns nil. It explains a call that ends before a command of its own has failed.
	Err() error
}

// Node is one primary, for a scan of its keys.
type Node interface {
	// CheckRole fails like Transport.Read if the server was demoted, and leaves the connections to it. The other methods
	// don't check that.
	CheckRole(ctx context.Context) error
	// Addr returns the address of a cluster node. It is empty on a single server.
	Addr() string
	// MayOwnSlots is false for a primary of a cluster to which go-redis sends no slot's commands.
	MayOwnSlots() bool
	// Covers asks this node of a cluster how nodes relate to the owners of the slots.
	Covers(ctx context.Context, nodes []Node) (Coverage, error)
	// Size runs DBSIZE.
	Size(ctx context.Context) (int64, error)
	// SeeksByPrefix reports whether the server says that it is Kvrocks. Its SCAN seeks to the literal beginning of a pattern,
	// and COUNT counts only matches, so one SCAN without such a beginning can read the whole database.
	SeeksByPrefix(ctx context.Context) (bool, error)
	// Scan runs one SCAN.
	Scan(ctx context.Context, cursor uint64, pattern string, count int64) (Page, error)
	// Pipeline runs queries in one round trip. The failure of a query is in its value.
	Pipeline(ctx context.Context, queries []Query) ([]Value, error)
}

// Coverage is how some primaries relate to the owners of a cluster's slots.
type Coverage uint8

// The values of Coverage.
const (
	SomeSlots   Coverage = iota // another primary may own a slot
	AllSlots                    // they own every slot that has an owner
	OwnerIsLost                 // the cluster has no address for the owner of a slot
)

// Page is the result of a SCAN. Next is 0 on the last page.
type Page struct {
	Keys []string
	Next uint64
}
