package scripttest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// meterKey is the list to which each metered script appends its work.
const meterKey = "meter"

// metered is the format of a script that counts the work of another.
const metered = `
local server, work = redis, 0
local function counting(call)
  return function(command, ...)
    for _, key in ipairs(command == 'DEL' and { ... } or {}) do
      work = work + (tonumber(server.pcall('ZCARD', key)) or 0)
    end
    local reply = call(command, ...)
    work = work + 1 + select('#', ...) + (type(reply) == 'table' and #reply or 0)
    work = work + (string.find(command, '^ZREMRANGE') and tonumber(reply) or 0)
    return reply
  end
end
local redis = setmetatable({ call = counting(server.call), pcall = counting(server.pcall) }, { __index = server })
local reply = (function()
%s
end)()
server.call('RPUSH', '` + meterKey + `', work)
return reply`

// Meter measures how long scripts block a server, in a unit that doesn't depend on the machine. The work of a script is
// the number of words in its commands, elements in their replies, and members that they remove from sorted sets.
type Meter struct {
	rdb     *redis.Client
	on      atomic.Bool
	sources map[any]string // metered, by the hash of the original
}

// NewMeter returns a Meter for the scripts that rdb sends.
func NewMeter(rdb *redis.Client) *Meter {
	m := &Meter{rdb: rdb, sources: make(map[any]string)}
	for _, s := range script.All {
		m.sources[redis.NewScript(s.Source()).Hash()] = fmt.Sprintf(metered, s.Source())
	}
	rdb.AddHook(meterHook{m})
	return m
}

// MostWork returns the work of the most expensive script that f runs.
func (m *Meter) MostWork(tb testing.TB, f func()) int {
	tb.Helper()
	require.NoError(tb, m.rdb.Del(tb.Context(), meterKey).Err())
	m.on.Store(true)
	defer m.on.Store(false)
	f()
	var work []int
	require.NoError(tb, m.rdb.LRange(tb.Context(), meterKey, 0, -1).ScanSlice(&work))
	require.NotEmpty(tb, work, "no script has run")
	tb.Log("work:", slices.Max(work))
	return slices.Max(work)
}

// meterHook replaces the library's scripts by metered ones.
type meterHook struct{ *Meter }

func (meterHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h meterHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			h.replace(cmd)
		}
		return next(ctx, cmds)
	}
}

func (h meterHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		h.replace(cmd)
		return next(ctx, cmd)
	}
}

func (h meterHook) replace(cmd redis.Cmder) {
	if !h.on.Load() || cmd.Name() != "evalsha" || redistest.IsReport(cmd) {
		return
	}
	if args := cmd.Args(); h.sources[args[1]] != "" {
		args[0], args[1] = "eval", h.sources[args[1]]
	}
}
