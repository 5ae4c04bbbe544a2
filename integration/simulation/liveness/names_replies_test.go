package liveness

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// replyTimes is a go-redis hook that records how long commands and batches take.
type replyTimes struct {
	mu      sync.Mutex
	replies []timedReply // in order of arrival
}

type timedReply struct {
	at   time.Time
	took time.Duration
}

func (r *replyTimes) DialHook(next redis.DialHook) redis.DialHook { return next }

func (r *replyTimes) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer r.record(time.Now())
		return next(ctx, cmd)
	}
}

func (r *replyTimes) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer r.record(time.Now())
		return next(ctx, cmds)
	}
}

func (r *replyTimes) record(sentAt time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.replies = append(r.replies, timedReply{time.Now(), time.Since(sentAt)})
}

// slowest returns the time of the slowest reply that arrived between from and to.
func (r *replyTimes) slowest(from, to time.Time) (took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	first, _ := slices.BinarySearchFunc(r.replies, from, func(reply timedReply, t time.Time) int { return reply.at.Compare(t) })
	for _, reply := range r.replies[first:] {
		if reply.at.After(to) {
			break
		}
		took = max(took, reply.took)
	}
	return took
}
