package keys

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
)

// sighting sums up all states of one key.
type sighting struct {
	dataType     string
	lackedExpiry bool
	maxBytes     int64
	maxTTL       time.Duration
}

// recorder reads all keys after each script. So it also sees those that a crash at that point would leave.
type recorder struct {
	t *testing.T

	mu   sync.Mutex // held from before a script until its keys are read, so that no other script hides them
	seen map[string]sighting
}

// listKeys reads all keys atomically.
const listKeys = `
local found = {}
for i, key in ipairs(redis.call('KEYS', '*')) do
  found[i] = cjson.encode({
    key = key, type = redis.call('TYPE', key).ok, ttl = redis.call('PTTL', key), bytes = redis.call('MEMORY', 'USAGE', key),
  })
end
return found`

// observe calls send, and records the keys of admin's server if cmds has a script.
func (r *recorder) observe(admin *redis.Client, cmds []redis.Cmder, send func() error) error {
	if !slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return strings.HasPrefix(cmd.Name(), "eval") }) {
		return send() // such as HELLO, which go-redis sends from within another command
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	err := send()
	r.readLocked(admin)
	return err
}

func (r *recorder) readLocked(admin *redis.Client) {
	found, err := admin.Eval(context.Background(), listKeys, nil).StringSlice()
	assert.NoError(r.t, err)
	for _, text := range found {
		var k struct {
			Key, Type  string
			TTL, Bytes int64
		}
		assert.NoError(r.t, json.Unmarshal([]byte(text), &k))
		old := r.seen[k.Key]
		r.seen[k.Key] = sighting{k.Type, old.lackedExpiry || k.TTL == -1, max(old.maxBytes, k.Bytes), max(old.maxTTL, time.Duration(k.TTL)*time.Millisecond)}
	}
}

func (r *recorder) sightings() map[string]sighting {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.seen)
}

// hook connects a go-redis client to a recorder. admin is another client of the same server.
type hook struct {
	recorder *recorder
	admin    *redis.Client
}

func (hook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h.recorder.observe(h.admin, []redis.Cmder{cmd}, func() error { return next(ctx, cmd) })
	}
}

func (h hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.recorder.observe(h.admin, cmds, func() error { return next(ctx, cmds) })
	}
}
