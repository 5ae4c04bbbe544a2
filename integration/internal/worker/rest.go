package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/integration/internal/history"
)

// locks lists the kinds whose keys name their holders.
var locks = []history.Kind{history.Lock, history.Fair, history.Fenced, history.RW}

// awaitIdle waits until the servers have no holds or subscriptions of this process. It runs while the client is open,
// because leaked holds would expire after Shutdown. An undo in the background or a lost hold may take a lease
// to disappear, or two if it was extended. A subscription takes its linger time.
func (p *process) awaitIdle() error {
	bound := 2*p.Lease + lingers
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	var last error // the last error that cancellation of ctx did not cause
	for {
		left, err := p.leftovers(ctx)
		switch {
		case err == nil && len(left) == 0:
			return nil
		case err == nil:
			last = fmt.Errorf("worker: left %v after the last call, before Shutdown: %s", bound, strings.Join(left, "; "))
		case ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) || last == nil: // a socket may time out before ctx
			last = fmt.Errorf("worker: check for leftovers before Shutdown: %w", err)
		}
		select {
		case <-ctx.Done():
			return last
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// leftovers describes the holds and subscriptions of this process. It reads the keys directly, not through the library.
func (p *process) leftovers(ctx context.Context) (left []string, err error) {
	pipe := p.rdb.Pipeline()
	held := make(map[string]*redis.StringSliceCmd)
	for g := range (history.Now()-p.Epoch)/int64(p.Generation) + 1 {
		for _, k := range locks {
			for i := range p.Names {
				name := NameOf(p.Prefix, k, i, g)
				held[name] = pipe.HKeys(ctx, name)
			}
		}
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, err
	}
	for name, fields := range held {
		for _, holder := range fields.Val() {
			if strings.HasPrefix(holder, p.client.ID()+":") {
				left = append(left, name+" is held by "+holder)
			}
		}
	}
	slices.Sort(left)
	subs, err := p.subscriptions(ctx)
	return append(left, subs...), err
}

// subscriptions returns the connections of this process that are subscribed.
func (p *process) subscriptions(ctx context.Context) (subs []string, err error) {
	var mu sync.Mutex
	look := func(ctx context.Context, c *redis.Client) error {
		text, err := c.ClientList(ctx).Result()
		mu.Lock()
		defer mu.Unlock()
		for line := range strings.Lines(text) {
			if subscribed(line, ClientName(p.Process)) {
				subs = append(subs, "subscribed: "+strings.TrimSpace(line))
			}
		}
		return err
	}
	switch c := p.rdb.(type) {
	case *redis.ClusterClient:
		err = c.ForEachShard(ctx, look)
	case *redis.Client:
		err = look(ctx, c)
	default:
		err = errors.ErrUnsupported
	}
	return subs, err
}

// subscribed reports whether a line of CLIENT LIST is of a connection with this name
// that is subscribed to something.
func subscribed(line, name string) bool {
	fields := strings.Fields(line)
	return slices.Contains(fields, "name="+name) && slices.ContainsFunc(fields, func(f string) bool {
		what, n, _ := strings.Cut(f, "=")
		return slices.Contains([]string{"sub", "psub", "ssub"}, what) && n != "0"
	})
}
