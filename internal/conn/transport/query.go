package transport

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// commandFor returns the command of a query, with the type that hooks know from the methods of go-redis.
func commandFor(ctx context.Context, q script.Query) redis.Cmder {
	args := []any{string(q.Command), q.Key}
	for _, arg := range q.Args {
		args = append(args, arg)
	}
	switch q.Command {
	case script.HExists:
		return redis.NewBoolCmd(ctx, args...)
	case script.PTTL:
		return redis.NewDurationCmd(ctx, time.Millisecond, args...)
	case script.Type:
		return redis.NewStatusCmd(ctx, args...)
	case script.Get, script.GetRange, script.HGet:
		return redis.NewStringCmd(ctx, args...)
	case script.HMGet:
		return redis.NewSliceCmd(ctx, args...)
	case script.HGetAll:
		return redis.NewMapStringStringCmd(ctx, args...)
	default:
		return redis.NewIntCmd(ctx, args...)
	}
}

// valueOf returns the result of the command of a query.
func valueOf(q script.Query, cmd redis.Cmder) (v script.Value) {
	switch cmd := cmd.(type) {
	case *redis.IntCmd:
		v.N = cmd.Val()
	case *redis.BoolCmd:
		if cmd.Val() {
			v.N = 1
		}
	case *redis.DurationCmd:
		v.N = cmd.Val().Milliseconds()
		if cmd.Val() == -1 || cmd.Val() == -2 { // go-redis doesn't scale those; other negative values have overflowed
			v.N = int64(cmd.Val())
		}
	case *redis.StatusCmd:
		v.Text = cmd.Val()
	case *redis.StringCmd:
		v.Text = cmd.Val()
	case *redis.MapStringStringCmd:
		v.Fields = cmd.Val()
	case *redis.SliceCmd:
		v.Fields = make(map[string]string)
		for i, value := range cmd.Val() {
			if text, ok := value.(string); ok && i < len(q.Args) {
				v.Fields[q.Args[i]] = text
			}
		}
	}
	return v
}
