package rlock

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// URL returns the URL of the examples' server.
func URL() string { return server.URL() }

// Redis returns a go-redis client of the test's server. It is closed when the test ends.
func Redis(t testing.TB) *redis.Client {
	return redistest.For(t).Client(t)
}
