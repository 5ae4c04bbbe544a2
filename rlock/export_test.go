package rlock

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// URL returns the URL of the server that the package's tests share.
func URL() string { return server.URL() }

// Redis returns a go-redis client of that server. It is closed when the test ends.
func Redis(t testing.TB, mod ...func(*redis.Options)) *redis.Client { return server.Client(t, mod...) }

// FairScripts returns the sources of the fair lock's scripts, by file name.
func FairScripts() map[string]string {
	texts := make(map[string]string)
	for _, s := range []*script.Script{acquireFairScript, releaseFairScript, forceFairScript, dequeueScript} {
		texts[s.Name()] = s.Source()
	}
	return texts
}
