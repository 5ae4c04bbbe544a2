package checkup

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

//go:embed *.lua
var files embed.FS

var (
	commandsScript = script.Load(files, "commands.lua")
	writeScript    = script.Load(files, "write.lua")
	evalScript     = script.Load(files, "eval.lua")
	fieldsScript   = script.Load(files, "fields.lua")
	queueScript    = script.Load(files, "queue.lua")
	publishScript  = script.Load(files, "publish.lua")
)

// tryLock sends the commands of a lock to the primary that serves key, and returns the first error.
func (c checkup) tryLock(ctx context.Context, key string) error {
	if err := c.send(ctx, script.NewCall(commandsScript, []string{key}, "unused")); err != nil {
		return err
	}
	_, err := query(ctx, c, func(ctx context.Context) (int, error) {
		return transport.Send(ctx, c.transport.Redis(), func(to redis.Cmdable) *redis.Cmd {
			return to.Eval(ctx, evalScript.Source(), []string{key})
		}).Int()
	})
	if err != nil {
		return err
	}
	return c.send(ctx, script.NewCall(writeScript, []string{key}).Replicated(func(any) bool { return true }))
}

// checkQueue checks that clients could queue for a lock at key. A denied command is only a warning, because they then
// race for each release.
func (c checkup) checkQueue(ctx context.Context, key string) Check {
	reply := c.do(ctx, script.NewCall(queueScript, []string{key}, keys.Private(key, "queue")))
	if reply.Err != nil {
		return blame(reply.Err)
	}
	rejected, _ := reply.Val.([]any)
	if len(rejected) == 0 {
		return passed(Rights, "the user may run the commands of a lock")
	}
	var grants strings.Builder
	for _, command := range rejected {
		fmt.Fprintf(&grants, " +%v", command)
	}
	return advised(Rights, "the queue of clients is denied, so every release wakes all waiting clients",
		"grant"+grants.String()+" on the prefix's keys; a server other than Redis or Valkey must also let scripts use undeclared keys; see docs/acl.md")
}

// send is like do, but doesn't retry if the first attempt shows that replicas are missing or that the
// client is of the wrong kind.
func (c checkup) send(ctx context.Context, call script.Call) error {
	limit := c.timeout()
	deadline := time.Now().Add(limit)
	if c.svc.Runner.RequiresReplicas { // WAIT alone may take as long as the command timeout
		limit *= 2
	}
	bound, cancel := context.WithTimeoutCause(ctx, limit, script.ErrCommandTimeout)
	defer cancel()
	if ctx.Err() != nil || task.IsClosed(c.svc.Tasks.Done()) {
		return c.svc.Runner.CanceledError(bound, nil)
	}
	attempt := func() script.Reply { return c.svc.Runner.Once(context.WithoutCancel(ctx), call) }
	reply, finished := task.RunDetachable(c.svc.Tasks, bound.Done(), attempt, nil)
	if !finished {
		return c.svc.Runner.CanceledError(bound, c.svc.Runner.Server(call.Keys[0]).Err())
	}
	if err := c.wrongClient(reply.Err); err != nil {
		return err
	}
	if !reply.ShouldRetry() || errors.Is(reply.Err, errs.ErrNotReplicated) {
		return reply.Err
	}
	err := c.svc.Runner.Do(ctx, deadline, call).Err
	if errors.Is(err, script.ErrCommandTimeout) { // no retry finished in time
		return reply.Err
	}
	return err
}

// do is Services.Send with the timeout of a step.
func (c checkup) do(ctx context.Context, call script.Call) script.Reply {
	return c.svc.Runner.Do(ctx, time.Now().Add(c.timeout()), call)
}
