package inspect

import (
	"context"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// longestInteger is the length of the lowest 64-bit integer in decimal.
const longestInteger = 20

// A check examines one key: judge gets the values of the queries, and gives the verdict.
//
// Checks rule out only what readInfo would call Unknown. A key whose command fails, or that has disappeared, remains a
// candidate: inspect.lua then finds its helper keys, follows a redirection or reports the error.
type check struct {
	queries []script.Query
	judge   func([]script.Value) verdict
}

// verdict is the result of a check. If next is nil, it is final.
type verdict struct {
	candidate bool
	next      func(key string) check
}

// newCheck returns a check with one query.
func newCheck(q script.Query, judge func(script.Value) verdict) check {
	return check{[]script.Query{q}, func(values []script.Value) verdict { return judge(values[0]) }}
}

// candidates returns those keys of one server that may be the main key of a primitive. It takes up to four
// pipelines of plain commands, which cost Redis a small fraction of what inspect.lua does.
func candidates(ctx context.Context, s *core.Services, node script.Node, keys []string) (found []string, _ error) {
	open := make([]check, len(keys))
	for i, key := range keys {
		open[i] = checkType(key)
	}
	for len(open) > 0 {
		var queries []script.Query
		for _, c := range open {
			queries = append(queries, c.queries...)
		}
		values, err := core.Query(ctx, s, func(ctx context.Context) ([]script.Value, error) { return node.Pipeline(ctx, queries) })
		if err != nil {
			return nil, err
		}
		var next []check
		for _, c := range open {
			switch v, key := c.judge(values[:len(c.queries)]), c.queries[0].Key; {
			case v.next != nil:
				next = append(next, v.next(key))
			case v.candidate:
				found = append(found, key)
			}
			values = values[len(c.queries):]
		}
		open = next
	}
	return found, nil
}

func checkType(key string) check {
	return newCheck(script.NewQuery(script.Type, key), func(kind script.Value) verdict {
		switch kind.Text {
		case "string":
			return verdict{next: checkStart}
		case "hash":
			return verdict{next: checkHash}
		}
		return verdict{candidate: kind.HasFailed || kind.Text == "none"}
	})
}

// checkStart looks for a semaphore, a latch or a quota in the first bytes of a string. The permission for GETRANGE
// is optional, and it doesn't tell an empty string from a missing one.
func checkStart(key string) check {
	return newCheck(script.NewQuery(script.GetRange, key, "0", strconv.Itoa(longestInteger)), func(start script.Value) verdict {
		switch {
		case start.HasFailed, start.IsNil:
			return verdict{next: checkLength}
		case start.Text == "":
			return verdict{next: checkString}
		}
		return verdict{candidate: isCandidateString(start.Text)}
	})
}

// checkLength keeps long strings from being fetched.
func checkLength(key string) check {
	return newCheck(script.NewQuery(script.StrLen, key), func(length script.Value) verdict {
		if !length.HasFailed && length.N <= longestQuota {
			return verdict{next: checkString}
		}
		return verdict{candidate: length.HasFailed}
	})
}

// checkString is like checkStart, but fetches the whole string.
func checkString(key string) check {
	return newCheck(script.NewQuery(script.Get, key), func(value script.Value) verdict {
		return verdict{candidate: value.HasFailed || value.IsNil || isCandidateString(value.Text)}
	})
}

func isCandidateString(s string) bool {
	return len(s) <= longestInteger && isNumber(s) || strings.HasPrefix(s, quotaPrefix)
}

// checkHash looks for a read-write lock or a rate limiter. Any other lock has one field.
func checkHash(key string) check {
	queries := []script.Query{script.NewQuery(script.HLen, key), script.NewQuery(script.HMGet, key, "mode", "rate", "interval")}
	return check{queries, func(values []script.Value) verdict {
		size, config := values[0], values[1]
		if size.HasFailed || config.HasFailed || size.N == 0 {
			return verdict{candidate: true}
		}
		mode, hasMode := config.Fields["mode"]
		if size.N == 1 && !hasMode {
			return verdict{next: checkHolder}
		}
		_, hasRate := config.Fields["rate"]
		_, hasInterval := config.Fields["interval"]
		return verdict{candidate: mode == read || mode == write || hasRate && hasInterval}
	}}
}

// checkHolder looks for an exclusive lock in a hash that had one field.
func checkHolder(key string) check {
	return newCheck(script.NewQuery(script.HGetAll, key), func(hash script.Value) verdict {
		var fields []string
		for field, value := range hash.Fields {
			fields = append(fields, field, value)
		}
		return verdict{candidate: hash.HasFailed || len(fields) != 2 || isLockHash(fields)}
	})
}
