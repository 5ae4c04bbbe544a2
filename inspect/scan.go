package inspect

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// scanCount is the COUNT of each SCAN, which blocks the server for a few tenths of a millisecond.
	scanCount = 1000
	// pageSize is how many names are read with one pipeline.
	pageSize = 200
)

// Internal: All implements holdfast.Client.Locks. Only the root package can call it.
func All(ctx context.Context, s *core.Services, pattern string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		w := &walk{svc: s, ctx: ctx, mapper: newMapper(s.MapName), seen: make(map[string]bool), yield: yield}
		w.reports.svc = s
		if err := w.run(pattern); err != nil {
			yield(Info{}, fmt.Errorf("holdfast: list %s: %w", errs.Quote(pattern), err))
		}
	}
}

// walk is one iteration over the keys.
type walk struct {
	svc     *core.Services
	ctx     context.Context //nolint:containedctx // lives as long as the call
	mapper  mapper
	seen    map[string]bool // the inspected keys; SCAN may return a key more than once
	meter   meter
	reports reportCache
	yield   func(Info, error) bool
}

// errStopped means that the caller has stopped iterating.
var errStopped = errors.New("iteration stopped")

func (w *walk) run(pattern string) error {
	switch {
	case w.ctx == nil:
		return errs.Invalid("the context is nil: pass context.Background()")
	case pattern == "":
		return errs.Invalid("the pattern is empty: use * for all names")
	}
	nodes, err := core.Query(w.ctx, w.svc, w.nodes)
	if err != nil {
		return err
	}
	if err := w.checkPrimary(); err != nil {
		return err
	}
	p := w.mapper.pattern(pattern)
	// A primitive without a main key, such as a free fenced lock, is found through its helper keys.
	passes := []struct {
		pattern string
		mainKey func(key string) string
	}{
		{p, skipHelper},
		{helperPattern + "{" + p + "}", mainKeyOfWrapped},
		{helperPattern + p, mainKeyOfUnwrapped},
	}
	w.meter.report, _ = w.ctx.Value(progressKey{}).(func(Progress))
	w.meter.estimate = sync.OnceValue(func() int { return len(passes) * scansPerPass(w.ctx, w.svc, nodes) })
	for _, node := range nodes {
		for _, pass := range passes {
			if err := w.scan(node, pass.pattern, pass.mainKey); err != nil {
				if errors.Is(err, errStopped) {
					return nil
				}
				return err
			}
		}
	}
	return nil
}

// nodes returns the servers to scan.
func (w *walk) nodes(ctx context.Context) ([]redis.Cmdable, error) {
	cluster, ok := w.svc.Runner.Bare().(*redis.ClusterClient)
	if !ok {
		return []redis.Cmdable{w.svc.Runner.Redis()}, nil
	}
	var mu sync.Mutex
	var nodes []redis.Cmdable
	err := cluster.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		nodes = append(nodes, node)
		return nil
	})
	return nodes, err
}

// scan yields the primitives on one server that have a key matching p. mainKey maps such a key to the primitive's
// main key, or to "" to skip it.
func (w *walk) scan(node redis.Cmdable, p string, mainKey func(string) string) error {
	type page struct {
		keys []string
		next uint64
	}
	var cursor uint64
	for {
		got, err := core.Query(w.ctx, w.svc, func(ctx context.Context) (page, error) {
			found, next, err := node.Scan(ctx, cursor, p, scanCount).Result()
			return page{found, next}, script.Named("scan", err)
		})
		if err != nil {
			return err
		}
		for i, key := range got.keys {
			got.keys[i] = mainKey(key)
		}
		if err := w.read(node, got.keys); err != nil {
			return err
		}
		w.meter.step(got.next != 0)
		if cursor = got.next; cursor == 0 {
			return nil
		}
	}
}

// read inspects and yields the keys of one server that may be primitives and weren't seen before.
func (w *walk) read(node redis.Cmdable, found []string) error {
	found = slices.DeleteFunc(found, func(key string) bool { return key == "" || w.seen[key] || keys.Check(key) != nil })
	found, err := candidates(w.ctx, w.svc, node, found)
	if err != nil {
		return err
	}
	var names []string
	for _, key := range found {
		if !w.seen[key] {
			w.seen[key] = true
			names = append(names, key)
		}
	}
	for page := range slices.Chunk(names, pageSize) {
		calls := make([]script.Call, len(page))
		for i, key := range page {
			calls[i] = call(key)
		}
		replies, err := core.Query(w.ctx, w.svc, func(ctx context.Context) ([]script.Reply, error) {
			return w.svc.Runner.Batch(ctx, calls), nil
		})
		if err != nil {
			return err
		}
		for i, reply := range replies {
			if err := w.show(page[i], reply); err != nil {
				return err
			}
		}
	}
	return nil
}

// show yields the primitive at key, if there is one. It yields an error that may concern only this key, and returns
// any other error, which ends the iteration.
func (w *walk) show(key string, reply script.Reply) error {
	name := w.mapper.name(key)
	if script.Temporary(reply.Err) { // perhaps a migrating slot or a broken connection
		reply = w.svc.Send(w.ctx, call(key))
	}
	if reply.Err != nil {
		if !script.MayBeKeySpecific(reply.Err) {
			return reply.Err
		}
		err := fmt.Errorf("holdfast: inspect %s: %w", errs.Quote(name), reply.Err)
		return stopUnless(w.yield(Info{Name: name, Key: key, Kind: Unknown}, err))
	}
	info := readInfo(name, key, reply.Val)
	if info.Kind == Free || info.Kind == Unknown {
		return nil
	}
	if info.Kind == Counter || info.Kind == Semaphore {
		own, err := w.isLimiterValue(key)
		if own || err != nil {
			return err
		}
	}
	w.reports.complete(w.ctx, &info)
	return stopUnless(w.yield(info, nil))
}

func stopUnless(more bool) error {
	if more {
		return nil
	}
	return errStopped
}

// isLimiterValue reports whether key is the counter of a rate limiter, which by itself looks like a semaphore.
func (w *walk) isLimiterValue(key string) (bool, error) {
	limiter := ""
	if base, ok := strings.CutSuffix(key, ":value"); ok {
		limiter = base
	} else if i := strings.LastIndex(key, ":value:"); i >= 0 {
		limiter = key[:i]
	}
	limiter = unwrap(limiter)
	if limiter == "" || keys.Check(limiter) != nil {
		return false, nil
	}
	reply := w.svc.Send(w.ctx, call(limiter))
	if reply.Err != nil {
		return false, reply.Err
	}
	return readInfo(limiter, limiter, reply.Val).Kind == RateLimiter, nil
}

// unwrap returns the name in a helper key's hash tag: s without the added braces, or s itself if the name has its own.
// It returns "" if s has no braces.
func unwrap(s string) string {
	if inner, ok := strings.CutPrefix(s, "{"); ok {
		if inner, ok := strings.CutSuffix(inner, "}"); ok && !strings.ContainsAny(inner, "{}") {
			return inner
		}
	}
	if !strings.Contains(s, "{") {
		return ""
	}
	return s
}

// helperPattern matches the prefixes of token and queue keys. It spells out five letters, because a wildcard could
// match part of the name.
const helperPattern = "redisson_lock_[tq][ou][ke][eu][ne]:"

// trimHelperPrefix returns what follows the prefix of a token or queue key, or "" for any other key.
func trimHelperPrefix(key string) string {
	for _, label := range []string{"redisson_lock_token:", "redisson_lock_queue:"} {
		if rest, ok := strings.CutPrefix(key, label); ok {
			return rest
		}
	}
	return ""
}

// mainKeyOfWrapped returns the main key of a helper key that added braces around it, or "".
func mainKeyOfWrapped(key string) string {
	rest := trimHelperPrefix(key)
	if name := unwrap(rest); name != rest {
		return name
	}
	return ""
}

// mainKeyOfUnwrapped returns the main key of a helper key if the main key has its own braces, or "".
func mainKeyOfUnwrapped(key string) string {
	rest := trimHelperPrefix(key)
	if name := unwrap(rest); name == rest {
		return name
	}
	return ""
}

// skipHelper returns key, or "" if it is a helper key.
func skipHelper(key string) string {
	for _, label := range []string{"redisson_lock_token:", "redisson_lock_queue:", "redisson_lock_timeout:", "redisson_unlock_latch:"} {
		if strings.HasPrefix(key, label) {
			return ""
		}
	}
	// The expression is slow, and most keys contain neither word.
	if (strings.Contains(key, ":holdfast:") || strings.Contains(key, ":rwlock_timeout:")) && private.MatchString(key) {
		return ""
	}
	return key
}

// private matches the suffixed helper keys that no other program would create.
var private = regexp.MustCompile(`(?s):holdfast:(\{.*\}:)?(alive|writers|readers|leader|opened|priority|queue|queue:tickets|group|result|last:[\w-]+|rate:\S+)$|:rwlock_timeout:\d+$`)

// checkPrimary leaves the connections to a demoted primary before the scan uses them.
func (w *walk) checkPrimary() error {
	_, err := core.Query(w.ctx, w.svc, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, w.svc.Runner.CheckPrimary(ctx)
	})
	return err
}
