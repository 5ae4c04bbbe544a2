package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// heapSlack is how far the heap may stay above its earlier size, however many names were used. The runtime keeps
	// the descriptors of goroutines that have ended.
	heapSlack = 512 << 10

	sweepTimeout = 10 * time.Second
	pollEvery    = 500 * time.Millisecond
)

// liveHeap returns the bytes that are reachable. The second collection empties the sync.Pools.
func liveHeap() int64 {
	var mem runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&mem)
	return int64(mem.HeapAlloc)
}

func pause(ctx context.Context) error {
	select {
	case <-time.After(pollEvery):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitSweep blocks until the clients have deleted their command records, and so have forgotten their idle names. It
// gives up after sweepTimeout, because the record of a command that has timed out stays until it expires.
func awaitSweep(ctx context.Context, admin *redis.Client, out io.Writer) error {
	for end := time.Now().Add(sweepTimeout); ; {
		records, err := admin.Keys(ctx, "*:last:*").Result()
		if err != nil || len(records) == 0 {
			return err
		}
		if time.Now().After(end) {
			fmt.Fprintf(out, "%d command records are left to expire, such as %q\n", len(records), records[0])
			return nil
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// checkHeap returns an error unless the heap returns to the size before within settle.
func checkHeap(ctx context.Context, before int64, settle time.Duration, out io.Writer) error {
	after := liveHeap()
	for end := time.Now().Add(settle); after > before+heapSlack && time.Now().Before(end); after = liveHeap() {
		if err := pause(ctx); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "heap: %d KiB before, %d KiB after\n", before>>10, after>>10)
	if after > before+heapSlack {
		return fmt.Errorf("the heap has grown by %d KiB; %d KiB are allowed", (after-before)>>10, heapSlack>>10)
	}
	return nil
}

// checkKeys returns an error that names a key without expiry, if there is one.
func checkKeys(ctx context.Context, admin *redis.Client, out io.Writer) error {
	info, err := admin.InfoMap(ctx).Result()
	if err != nil {
		return err
	}
	var keys, expiring int
	if db, hasKeys := info["Keyspace"]["db0"]; hasKeys {
		if _, err := fmt.Sscanf(db, "keys=%d,expires=%d", &keys, &expiring); err != nil {
			return fmt.Errorf("parse the keyspace %q: %w", db, err)
		}
	}
	fmt.Fprintf(out, "Redis: %d keys, %d without expiry; it uses %s\n", keys, keys-expiring, info["Memory"]["used_memory_human"])
	if keys == expiring {
		return nil
	}
	example, err := findLastingKey(ctx, admin)
	if err != nil {
		return err
	}
	return fmt.Errorf("%d keys have no expiry, such as %q", keys-expiring, example)
}

func findLastingKey(ctx context.Context, admin *redis.Client) (string, error) {
	const noExpiry = -1
	all := admin.Scan(ctx, 0, "*", 1000).Iterator()
	for all.Next(ctx) {
		if ttl, err := admin.PTTL(ctx, all.Val()).Result(); err != nil || ttl == noExpiry {
			return all.Val(), err
		}
	}
	return "", all.Err()
}
