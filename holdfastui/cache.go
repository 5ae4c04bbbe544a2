package holdfastui

import (
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// share limits the part of Redis's time that one kind of search takes.
type share struct {
	restFactor time.Duration // how long a result is reused, as a multiple of its cost
	// ignoresOneDelay uses the lower cost of the last two searches, so that one late reply doesn't keep an old result on the page.
	ignoresOneDelay bool
}

// Rereads and the scan for jobs postpone the scan for names, down to half its share. Together they take 10 to 12 % of the time.
var (
	scanShare   = share{restFactor: 9}
	rereadShare = share{restFactor: 19, ignoresOneDelay: true}
	rareShare   = share{restFactor: 49} // the scans for jobs and for prefixes
)

const (
	// spoiledRest is how long the first result that an outage has spoiled is reused. It ends before a page's next regular update.
	spoiledRest = time.Second
	// spoiledRestFactor is the rest factor if the previous result was spoiled too, because Redis may be overloaded.
	spoiledRestFactor = 2
	// memory is how long the cache remembers the effort of an expired result.
	memory = 30 * time.Second
)

// cache shares the results of searches among all browsers, and so limits the load that open pages put on Redis.
type cache[T any] struct {
	running singleflight.Group

	mu      sync.Mutex
	results map[string]*cached[T]
	outages int // the calls of discard
}

// effort describes one search.
type effort struct {
	cost      time.Duration // its duration, or Redis's part of that
	isSpoiled bool          // by an outage
}

type cached[T any] struct {
	effort
	value      T
	validUntil time.Time
	latest     time.Time // the limit of postpone
	earliest   time.Time // the limit of discard

	isDiscarded bool
}

// discard ends the reuse of r as soon as it may.
func (r *cached[T]) discard() {
	if !r.isSpoiled { // otherwise its rest is short already
		r.validUntil, r.latest, r.isDiscarded = task.Earlier(r.validUntil, r.earliest), time.Time{}, true
	}
}

// get returns the recent result for key, or else blocks until search has returned a new result.
func (c *cache[T]) get(key string, s share, search func() (T, effort)) T {
	result, _, _ := c.running.Do(key, func() (any, error) { // a T has its own errors
		previous, isValid := c.load(key)
		if isValid {
			return previous.value, nil
		}
		outages := c.countOutages()
		value, spent := search()
		now, rest := time.Now(), s.rest(spent, previous.effort)
		r := cached[T]{effort: spent, value: value, validUntil: now.Add(rest)}
		if !spent.isSpoiled {
			r.latest = r.validUntil.Add(rest + spent.cost) // that halves its share
		}
		r.earliest = now
		if previous.isDiscarded { // so that repeated outages don't cause one search after another
			r.earliest = now.Add(spoiledRestFactor * spent.cost)
		}
		c.store(key, r)
		c.discardIfOutageSince(key, outages)
		return value, nil
	})
	return result.(T)
}

// rest returns how long the result of a search is reused.
func (s share) rest(spent, previous effort) time.Duration {
	switch {
	case spent.isSpoiled && previous.isSpoiled:
		return max(spoiledRestFactor*spent.cost, spoiledRest)
	case spent.isSpoiled:
		return spoiledRest
	case s.ignoresOneDelay && previous.isSpoiled: // it may have waited for the end of that outage
		return 0
	case s.ignoresOneDelay:
		return s.restFactor * min(spent.cost, previous.cost)
	}
	return s.restFactor * spent.cost
}

// postpone takes the cost of other work from the share s of key's search, which keeps at least half of it.
func (c *cache[T]) postpone(key string, s share, cost time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r, ok := c.results[key]; ok && time.Now().Before(r.validUntil) && r.latest.After(r.validUntil) {
		r.validUntil = task.Earlier(r.validUntil.Add((s.restFactor+1)*cost), r.latest)
	}
}

// discard ends the reuse of all results, also of the searches that are running, because Redis may have lost its data.
func (c *cache[T]) discard() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outages++
	for _, r := range c.results {
		r.discard()
	}
}

func (c *cache[T]) countOutages() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outages
}

// discardIfOutageSince discards key's result if countOutages has changed from outages.
func (c *cache[T]) discardIfOutageSince(key string, outages int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.results[key]; r != nil && c.outages != outages {
		r.discard()
	}
}

// load returns what is known of key's last search. Only a valid result has its value.
func (c *cache[T]) load(key string) (_ cached[T], isValid bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for other, r := range c.results {
		if expired := now.Sub(r.validUntil); expired > memory {
			delete(c.results, other)
		} else if expired > 0 {
			r.value = *new(T)
		}
	}
	if r := c.results[key]; r != nil {
		return *r, !now.After(r.validUntil)
	}
	return cached[T]{}, false
}

func (c *cache[T]) store(key string, r cached[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results == nil {
		c.results = make(map[string]*cached[T])
	}
	c.results[strings.Clone(key)] = &r // the server may reuse the bytes of a request
}
