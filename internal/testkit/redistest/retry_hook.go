package redistest

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"
)

// RetryHook is a go-redis hook like an application's: it sends a command or a pipeline once more if it got no reply.
type RetryHook struct {
	// AfterAnyError makes it retry after an error reply too.
	AfterAnyError bool
	// BeforeRetry may be nil.
	BeforeRetry func()
}

// DialHook implements redis.Hook.
func (RetryHook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (h RetryHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h.retry(func() error { return next(ctx, cmd) })
	}
}

// ProcessPipelineHook implements redis.Hook.
func (h RetryHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.retry(func() error { return next(ctx, cmds) })
	}
}

func (h RetryHook) retry(send func() error) error {
	err := send()
	if _, isReply := errors.AsType[redis.Error](err); err == nil || isReply && !h.AfterAnyError {
		return err
	}
	if h.BeforeRetry != nil {
		h.BeforeRetry()
	}
	return send()
}
