package inspect

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// Keys yields a snapshot or an error for each of a few main keys, which it reads in one batch. If the batch fails as a
// whole, it yields one error.
func (r Reader) Keys(ctx context.Context, keys []string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		svc, start := r.Services, time.Now()
		replies, err := inspectAll(ctx, svc, keys)
		if slices.ContainsFunc(replies, func(r script.Reply) bool { return script.Temporary(r.Err) }) && time.Since(start) < time.Second {
			replies, err = inspectAll(ctx, svc, keys) // perhaps a migrating slot or a broken connection
		}
		if err != nil {
			yield(Info{}, fmt.Errorf("holdfast: inspect: %w", err))
			return
		}
		names, reports := newMapper(svc.MapName), &reportCache{svc: svc, readTime: min(2*time.Since(start), time.Second)}
		for i, key := range keys {
			info := Info{Name: names.name(key), Key: key}
			if err = replies[i].Err; err != nil {
				err = fmt.Errorf("holdfast: inspect %s: %w", errs.Quote(info.Name), atNodeOf(svc, key, err))
			} else {
				info = readInfo(info.Name, key, replies[i].Val, svc.Lease)
				reports.complete(ctx, &info)
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

// inspectAll runs inspect.lua once for each key, in one batch.
func inspectAll(ctx context.Context, s *core.Services, keys []string) ([]script.Reply, error) {
	calls := make([]script.Call, len(keys))
	for i, key := range keys {
		calls[i] = call(key)
	}
	return core.Query(ctx, s, func(ctx context.Context) ([]script.Reply, error) { return s.Runner.Batch(ctx, calls, 0), nil })
}
