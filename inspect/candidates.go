package inspect

import (
	"context"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
)

// longestInteger is the length of the lowest 64-bit integer in decimal.
const longestInteger = 20

// A check queues the commands that examine a key. Once the pipeline has run, its result function gives the verdict.
//
// Checks rule out only what readInfo would call Unknown. A key whose command fails, or that has disappeared, remains a
// candidate: inspect.lua then finds its helper keys, follows a redirection or reports the error.
type check func(ctx context.Context, pipe redis.Pipeliner, key string) (result func() verdict)

// verdict is the result of a check. If next is nil, it is final.
type verdict struct {
	candidate bool
	next      check
}

// candidates returns those keys of one server that may be the main key of a primitive. It takes up to four
// pipelines of plain commands, which cost Redis a small fraction of what inspect.lua does.
func candidates(ctx context.Context, s *core.Services, node redis.Cmdable, keys []string) ([]string, error) {
	type undecided struct {
		key   string
		check check
	}
	var found []string
	open := make([]undecided, len(keys))
	for i, key := range keys {
		open[i] = undecided{key, checkType}
	}
	for len(open) > 0 {
		round := open
		results, err := core.Query(ctx, s, func(ctx context.Context) ([]func() verdict, error) {
			pipe := node.Pipeline()
			results := make([]func() verdict, len(round))
			for i, u := range round {
				results[i] = u.check(ctx, pipe, u.key)
			}
			cmds, err := pipe.Exec(ctx)
			if slices.ContainsFunc(cmds, func(c redis.Cmder) bool { return c.Err() != nil }) {
				return results, nil // each check sees its own error
			}
			return results, err
		})
		if err != nil {
			return nil, err
		}
		open = nil
		for i, result := range results {
			switch v := result(); {
			case v.next != nil:
				open = append(open, undecided{round[i].key, v.next})
			case v.candidate:
				found = append(found, round[i].key)
			}
		}
	}
	return found, nil
}

func checkType(ctx context.Context, pipe redis.Pipeliner, key string) func() verdict {
	kind := pipe.Type(ctx, key)
	return func() verdict {
		switch kind.Val() {
		case "string":
			return verdict{next: checkStart}
		case "hash":
			return verdict{next: checkHash}
		}
		return verdict{candidate: kind.Err() != nil || kind.Val() == "none"}
	}
}

// checkStart looks for a semaphore, a latch or a quota in the first bytes of a string. The permission for GETRANGE
// is optional, and it doesn't tell an empty string from a missing one.
func checkStart(ctx context.Context, pipe redis.Pipeliner, key string) func() verdict {
	start := pipe.GetRange(ctx, key, 0, longestInteger)
	return func() verdict {
		switch {
		case start.Err() != nil:
			return verdict{next: checkLength}
		case start.Val() == "":
			return verdict{next: checkString}
		}
		return verdict{candidate: isCandidateString(start.Val())}
	}
}

// checkLength keeps long strings from being fetched.
func checkLength(ctx context.Context, pipe redis.Pipeliner, key string) func() verdict {
	length := pipe.StrLen(ctx, key)
	return func() verdict {
		if length.Err() == nil && length.Val() <= longestQuota {
			return verdict{next: checkString}
		}
		return verdict{candidate: length.Err() != nil}
	}
}

// checkString is like checkStart, but fetches the whole string.
func checkString(ctx context.Context, pipe redis.Pipeliner, key string) func() verdict {
	text := pipe.Get(ctx, key)
	return func() verdict { return verdict{candidate: text.Err() != nil || isCandidateString(text.Val())} }
}

func isCandidateString(s string) bool {
	return len(s) <= longestInteger && isNumber(s) || strings.HasPrefix(s, quotaPrefix)
}

// checkHash looks for a read-write lock or a rate limiter. Any other lock has one field.
func checkHash(ctx context.Context, pipe redis.Pipeliner, key string) func() verdict {
	size, config := pipe.HLen(ctx, key), pipe.HMGet(ctx, key, "mode", "rate", "interval")
	return func() verdict {
		values := config.Val()
		if size.Err() != nil || config.Err() != nil || size.Val() == 0 || len(values) != 3 {
			return verdict{candidate: true}
		}
		if size.Val() == 1 && values[0] == nil {
			return verdict{next: checkHolder}
		}
		mode, rate, interval := values[0], values[1], values[2]
		return verdict{candidate: mode == read || mode == write || rate != nil && interval != nil}
	}
}

// checkHolder looks for an exclusive lock in a hash that had one field.
func checkHolder(ctx context.Context, pipe redis.Pipeliner, key string) func() verdict {
	hash := pipe.HGetAll(ctx, key)
	return func() verdict {
		var fields []string
		for field, value := range hash.Val() {
			fields = append(fields, field, value)
		}
		return verdict{candidate: hash.Err() != nil || len(fields) != 2 || isLockHash(fields)}
	}
}
