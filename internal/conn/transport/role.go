package transport

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"
)

// A replica answers reads from data that may be stale, and one with replica-read-only off also accepts writes that
// no client of the primary sees. Neither shows in the reply, so the transport asks with HELLO, which every user may send:
// along with each read, and after the first write. A cluster needs no check, because its replicas redirect,
// unless the go-redis client has enabled reads from them.

// role is what HELLO has said about the server at the client's address.
type role int32

const (
	roleUnknown role = iota
	rolePrimary      // at least once, so a replica at this address means a failover
	roleReplica      // so far always
	roleHidden       // the server or proxy doesn't tell
)

// standInReply stands in for an error reply that a server didn't give.
type standInReply string

func (e standInReply) Error() string { return string(e) }

// RedisError implements redis.Error.
func (standInReply) RedisError() {}

const (
	errReplica = standInReply("READONLY the server is a replica")
	errDemoted = standInReply("READONLY the server has become a replica, and its data may be stale")
)

func (t *Transport) knownRole() role { return role(t.role.Load()) }

// hasWorked reports whether a script has succeeded on a server that isn't known to be a replica.
func (t *Transport) hasWorked() bool { return t.hasSucceeded.Load() && t.knownRole() != roleReplica }

// Hello is a reply to HELLO, which is a map in RESP3 and a list of pairs in RESP2.
type Hello struct{ reply any }

// HelloOf returns the reply of a HELLO command. It has no fields after an error.
func HelloOf(cmd *redis.Cmd) Hello { return Hello{cmd.Val()} }

// Field returns a field as text, or "" if there is none.
func (h Hello) Field(name string) string {
	switch reply := h.reply.(type) {
	case map[any]any:
		if value, ok := reply[name]; ok {
			return fmt.Sprint(value)
		}
	case []any:
		for i := 0; i+1 < len(reply); i += 2 {
			if reply[i] == name {
				return fmt.Sprint(reply[i+1])
			}
		}
	}
	return ""
}

// roleOf returns the role in the outcome of a HELLO.
func roleOf(hello *redis.Cmd) role {
	switch err, told := hello.Err(), HelloOf(hello).Field("role"); {
	case isRefusal(err):
		// HELLO was refused. Stop asking, because a HELLO after every write would halve the speed.
		return roleHidden
	case err != nil:
		return roleUnknown
	case told == "replica", told == "slave": // the latter is from Kvrocks
		return roleReplica
	case told == "master":
		return rolePrimary
	}
	return roleHidden
}

// recordRole records what one connection has said. Only a primary overrides an earlier answer.
func (t *Transport) recordRole(got role) {
	if got == rolePrimary {
		t.role.Store(int32(got))
	} else {
		t.role.CompareAndSwap(int32(roleUnknown), int32(got))
	}
}

// refuseReplica returns errReplica if the server is a replica. Concurrent callers share one HELLO. If that
// fails, the next write checks again.
func (t *Transport) refuseReplica(ctx context.Context) error {
	_, err, _ := t.askingRole.Do("", func() (any, error) {
		ctx, cancel := t.sendContext(context.WithoutCancel(ctx))
		defer cancel()
		hello := newCommand(ctx, "hello")
		t.sendRead(ctx, t.defaultServer, "", false, hello)
		t.recordRole(roleOf(&hello.Cmd))
		if t.knownRole() == roleReplica {
			return nil, errReplica
		}
		t.defaultServer.openSpare()
		return nil, nil
	})
	return err
}
