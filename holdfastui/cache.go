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

const (
	// spoiledRest is how long the first result that an outage has spoiled is reused. It ends before a page's next update.
	spoiledRest = time.Second
	// spoiledRestFactor replaces restFactor for further such results within spoiledMemory, because Redis may be overloaded.
	spoiledRestFactor, spoiledMemory = 2, 30 * time.Second
)

// cache shares the results of searches among all browsers, and so limits the load that open pages put on Redis.
type cache[T any] struct {
	running singleflight.Group

	mu      sync.Mutex
	results map[string]cached[T]
}

type cached[T any] struct {
	value      T
	validUntil time.Time
	keptUntil  time.Time // later than validUntil if it is spoiled
}

// get returns the recent result for key, or else blocks until search has returned a new result. search also reports whether
// an outage has spoiled that result.
func (c *cache[T]) get(key string, search func() (value T, isSpoiled bool)) T {
	result, _, _ := c.running.Do(key, func() (any, error) { // a T has its own errors
		previous, isKept := c.load(key)
		start := time.Now()
		if isKept && !start.After(previous.validUntil) {
			return previous.value, nil
		}
		value, isSpoiled := search()
		took := time.Since(start)
		rest, memory := restFactor*took, time.Duration(0)
		if isSpoiled && isKept {
			rest, memory = max(spoiledRestFactor*took, spoiledRest), spoiledMemory
		} else if isSpoiled {
			rest, memory = spoiledRest, spoiledMemory
		}
		validUntil := time.Now().Add(rest)
		c.store(key, cached[T]{value, validUntil, validUntil.Add(memory)})
		return value, nil
	})
	return result.(T)
}

func (c *cache[T]) load(key string) (cached[T], bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(c.results, func(_ string, r cached[T]) bool { return now.After(r.keptUntil) })
	r, ok := c.results[key]
	return r, ok
}

func (c *cache[T]) store(key string, r cached[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results == nil {
		c.results = make(map[string]cached[T])
	}
	c.results[strings.Clone(key)] = r // the server may reuse the bytes of a request
}
