package holdfast

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

//go:embed ping.lua
var pingSrc string

var pingScript = script.New("ping.lua", pingSrc)

// Ping checks that Redis is reachable and supports what locks need. Use it at startup and in readiness probes.
// It acquires no lock and leaves no keys behind.
//
// The error text says what is wrong and how to fix it:
//
//   - [ErrUnavailable] if Redis doesn't reply within the command timeout, is a replica, or is loading its data.
//   - [ErrDenied] for a wrong password, an untrusted TLS certificate, or a missing ACL permission for scripts, keys
//     or channels.
//   - [ErrInvalid] if the server is older than Redis 6.2.
//   - [ErrEvicts] if the server may evict locks when its memory is full.
//   - [ErrClosed], or the context's error.
//
// The version and the eviction policy are checked only if the user may run INFO.
func (c *Client) Ping(ctx context.Context) error {
	if err := checkContext(ctx, "Ping"); err != nil {
		return err
	}
	key, err := c.services.Key("holdfast-ping:" + uuid.NewString())
	if err != nil {
		return err
	}
	channel := keys.Prefixed("redisson_lock__channel", key)
	reply := c.services.Send(ctx, script.NewCall(pingScript, []string{key}, channel))
	if reply.Err != nil {
		return fmt.Errorf("holdfast: ping: %w", reply.Err)
	}
	if fields, _ := reply.Val.([]any); len(fields) > 0 && fields[0] == int64(0) {
		return fmt.Errorf("%w: ping: this user may not PUBLISH on %s, so waiters would have to poll; grant the ACL permission for the channels", errs.ErrDenied, channel)
	}
	info, err := core.Query(ctx, c.services, func(ctx context.Context) (string, error) {
		ps := c.services.Runner.Redis().Subscribe(ctx, channel) // checks that waiters may subscribe
		_, err := ps.Receive(ctx)
		if err := errors.Join(err, ps.Close()); err != nil {
			return "", fmt.Errorf("subscribe to %s: %w", channel, err)
		}
		info, err := c.services.Runner.Redis().Info(ctx).Result()
		if script.IsReply(err) {
			return "", nil
		}
		return info, err
	})
	if err != nil {
		return fmt.Errorf("holdfast: ping: %w", err)
	}
	return checkServer(info)
}

// checkServer checks the version and the eviction policy in the output of INFO. Missing fields pass.
func checkServer(info string) error {
	fields := make(map[string]string)
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	var major, minor int
	_, err := fmt.Sscanf(fields["redis_version"], "%d.%d", &major, &minor)
	tooOld := major < 6 || (major == 6 && minor < 2)
	if err == nil && tooOld {
		return errs.Invalid("ping: the server is Redis %s: locks need 6.2 or later", fields["redis_version"])
	}
	if policy := fields["maxmemory_policy"]; policy != "" && policy != "noeviction" && fields["maxmemory"] != "0" {
		return fmt.Errorf("%w: ping: maxmemory-policy is %s: set noeviction, or use a dedicated Redis for locks", errs.ErrEvicts, policy)
	}
	return nil
}
