package script

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Replicas says how many replicas have to have what was acquired or renewed
// before it counts. The zero value asks for none.
type Replicas struct {
	N int
	// Timeout is how long the server waits for them, in whole milliseconds.
	Timeout time.Duration
}

// confirmedAtOnce is how many requests of a batch wait for replicas side by side. Each takes a
// connection for as long.
const confirmedAtOnce = 8

// Replicated is the request as it is sent by a client that wants replicas to
// confirm: with WAIT behind it, on its connection. If too few of them do, and
// granted says of the answer that it granted something, the reply has a
// *NotReplicatedError, its Val beside it, and MaybeRan: a caller that undoes a request
// without an answer undoes this one too. For a client that doesn't ask for
// replicas it changes nothing. Whatever grants something has to write, also a
// further copy: WAIT speaks of what its connection wrote.
func (c Call) Replicated(granted func(val any) bool) Call {
	c.granted = granted
	return c
}

// key is the first of the call's keys.
func (c *Call) key() string {
	k, _ := c.args[argKeys].(string)
	return k
}

// confirms reports whether c goes out with WAIT behind it.
func (r *Runner) confirms(c *Call) bool { return c.granted != nil && r.Replicas.N > 0 }

// judge puts the acknowledgements into the reply of a call that was answered.
func (r *Runner) judge(c *Call, reply *Reply, acks int64) {
	if r.confirms(c) && acks < int64(r.Replicas.N) && c.granted(reply.Val) {
		reply.Err = &errs.NotReplicatedError{Acks: int(acks), Want: r.Replicas.N, Timeout: r.Replicas.Timeout}
		reply.MaybeRan = true
	}
}

// sendConfirmed sends a command with WAIT behind it, and returns how many replicas have it. ran
// says that the script was answered, whatever became of WAIT.
func (r *Runner) sendConfirmed(ctx context.Context, to redis.Pipeliner, cmd command) (acks int64, ran bool, err error) {
	wait := redis.NewIntCmd(ctx, "wait", r.Replicas.N, max(r.Replicas.Timeout, time.Millisecond).Milliseconds()) // 0 would be forever
	_ = to.Process(ctx, cmd)                                                                                     // queues only
	_ = to.Process(ctx, wait)
	ctx, cancel := r.sending(ctx)
	defer cancel()
	exec(ctx, to)
	if err := cmd.Err(); err != nil && !errors.Is(err, redis.Nil) {
		return 0, false, connected(err)
	}
	return wait.Val(), true, connected(wait.Err())
}

// serverOf is the way to the server that has a key. A cluster client would send WAIT, which has
// no key, to any of the nodes.
func (r *Runner) serverOf(ctx context.Context, key string) (redis.Pipeliner, error) {
	if r.cluster == nil {
		return r.rdb.Pipeline(), nil
	}
	node, err := r.cluster.MasterForKey(ctx, key)
	if err != nil {
		return nil, err
	}
	return node.Pipeline(), nil
}

// redirected is the way to the node that an error points to; nil if it points to none that is
// known. go-redis follows redirections for us everywhere but here.
func (r *Runner) redirected(ctx context.Context, err error) (to redis.Pipeliner) {
	var reply redis.Error
	if r.cluster == nil || !errors.As(err, &reply) {
		return nil
	}
	words := strings.Fields(reply.Error())
	if len(words) != 3 || words[0] != "MOVED" && words[0] != "ASK" {
		return nil
	}
	var mu sync.Mutex
	_ = r.cluster.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error { // without a topology there is no node
		mu.Lock()
		defer mu.Unlock()
		if node.Options().Addr == words[2] {
			to = node.Pipeline()
		}
		return nil
	})
	if to != nil && words[0] == "ASK" { // the slot is moving there
		_ = to.Process(ctx, redis.NewCmd(ctx, "asking"))
	}
	return to
}
