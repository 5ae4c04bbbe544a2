package holdfastui

import (
	"maps"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
)

// restFactor is how long the result of a search is reused, as a multiple of the time that the search took.
const restFactor = 9

// cache shares the results of searches among all browsers, and so limits the load that open pages put on Redis.
type cache[T any] struct {
	running singleflight.Group

	mu      sync.Mutex
	results map[string]cached[T]
}

type cached[T any] struct {
	value      T
	validUntil time.Time
}

// get returns the recent result for key, or else blocks until search has returned a new result. search also reports whether
// an outage has spoiled that result, which then isn't reused.
func (c *cache[T]) get(key string, search func() (value T, isSpoiled bool)) T {
	result, _, _ := c.running.Do(key, func() (any, error) { // a T has its own errors
		if value, ok := c.load(key); ok {
			return value, nil
		}
		start := time.Now()
		value, isSpoiled := search()
		if !isSpoiled {
			c.store(key, cached[T]{value, time.Now().Add(restFactor * time.Since(start))})
		}
		return value, nil
	})
	return result.(T)
}

func (c *cache[T]) load(key string) (T, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(c.results, func(_ string, r cached[T]) bool { return now.After(r.validUntil) })
	r, ok := c.results[key]
	return r.value, ok
}

func (c *cache[T]) store(key string, r cached[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results == nil {
		c.results = make(map[string]cached[T])
	}
	c.results[strings.Clone(key)] = r // the server may reuse the bytes of a request
}
