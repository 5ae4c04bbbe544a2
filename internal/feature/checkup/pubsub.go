package checkup

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// errUncounted means that the message arrived, although the reply to PUBLISH was 0.
var errUncounted = errors.New("PUBLISH counted no subscriber")

// errMayNotPublish means that the ACL has denied PUBLISH in a script.
var errMayNotPublish = fmt.Errorf("%w: this user may not", errs.ErrDenied)

// checkPubSub checks that the release of a lock at key would wake a waiter. A failure is only a warning, because
// waiters then poll.
func (c checkup) checkPubSub(ctx context.Context, key string) Check {
	type outcome struct {
		sharded bool
		err     error // Query would wrap it again
	}
	got, err := query(ctx, c, func(ctx context.Context) (outcome, error) {
		sharded, err := c.transport.Sharded(ctx)
		if err != nil {
			return outcome{}, err
		}
		err = c.notifySelf(ctx, key, sharded)
		if err != nil && ctx.Err() != nil { // the connection was closed to end the wait
			return outcome{}, err
		}
		return outcome{sharded, err}, nil
	})
	switch err = errors.Join(err, got.err); {
	case errors.Is(err, errUncounted):
		return advised(PubSub, "a notification arrived, but PUBLISH counted no subscriber; waiting clients are taken for dead, so each release wakes them all",
			"connect without the proxy, or keep the number of clients that wait for one name small")
	case errors.Is(err, errMayNotPublish), transport.IsACLFailure(err):
		return problem(PubSub, Warning, fmt.Errorf("%w: %w", errs.ErrNoPubSub, err),
			"grant the channels and pub/sub commands that docs/acl.md lists")
	case err != nil:
		return problem(PubSub, Warning, fmt.Errorf("%w: %w", errs.ErrNoPubSub, err),
			"check that the server and any proxy support pub/sub, and that the server isn't at maxclients, or shorten WithPollFallback")
	case got.sharded:
		return passed(PubSub, "a sharded notification arrived")
	}
	return passed(PubSub, "a notification arrived")
}

// notifySelf subscribes to the channel of the lock at key, publishes on it, and waits for the message until ctx ends.
func (c checkup) notifySelf(ctx context.Context, key string, sharded bool) error {
	channel := keys.Prefixed("redisson_lock__channel", key)
	rdb := c.transport.Redis()
	subscribe, publishCommand := rdb.Subscribe, "PUBLISH"
	if sharded {
		subscribe, publishCommand = rdb.SSubscribe, "SPUBLISH"
	}
	var subscribers int64
	publish := func() error {
		reply := c.do(ctx, script.NewCall(publishScript, []string{key}, channel))
		subscribers = reply.Int()
		switch refusal, isRefused := reply.Val.(string); {
		case !isRefused:
			return reply.Err
		case transport.IsACLText(refusal):
			return fmt.Errorf("%w %s on %s", errMayNotPublish, publishCommand, channel)
		default:
			return fmt.Errorf("%w: %s on %s: %s", errs.ErrDenied, publishCommand, channel, refusal)
		}
	}
	ps := subscribe(ctx, channel)
	// Only closing interrupts a read. Its error says nothing about notifications.
	closePubSub := func() { _ = ps.Close() }
	defer closePubSub()
	defer context.AfterFunc(ctx, closePubSub)()

	_, subscribeErr := ps.Receive(ctx)
	if subscribeErr == nil || transport.IsACLFailure(subscribeErr) { // a server without SUBSCRIBE may lack PUBLISH too
		if err := publish(); err != nil {
			return err
		}
	}
	if subscribeErr != nil {
		return fmt.Errorf("subscribe to %s: %w", channel, transport.WrapError(subscribeErr))
	}
	for {
		received, err := ps.Receive(ctx)
		if err != nil {
			return fmt.Errorf("receive on %s: %w", channel, transport.WrapError(err))
		}
		if _, ok := received.(*redis.Message); !ok {
			continue
		}
		if subscribers == 0 && c.svc.Runner.CountsSubscribers() {
			return errUncounted
		}
		return nil
	}
}
