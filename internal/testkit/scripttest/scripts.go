// Package scripttest runs the scripts of a lock kind on a real server and checks that delayed duplicates are
// harmless.
package scripttest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// Reply codes of the lock scripts, as defined in internal/engine/lock.
const (
	Gone     = 0
	Done     = 1
	Taken    = 2
	Late     = 3
	Old      = 4
	Foreign  = 5
	BadToken = 6
)

// Scripts runs the scripts of one lock kind on one key.
type Scripts struct {
	T     testing.TB
	Redis *redis.Client
	Key   string
	// Look describes the state in Redis: Free, or each holder with its count and remaining lease, as in "a#2=30m0s".
	// A shared lock has the prefix "read". Text after " | ", such as the last token or the waiters, may change
	// after a delayed duplicate of an acquire.
	Look func() string

	sent []request
}

// NewScripts returns a Scripts with a unique key.
func NewScripts(t testing.TB, rdb *redis.Client) *Scripts {
	s := &Scripts{T: t, Redis: rdb, Key: "scripts:" + t.Name()}
	s.Clear()
	return s
}

// Clear deletes every key whose name contains the lock's key.
func (s *Scripts) Clear() {
	s.T.Helper()
	s.restore(nil)
}

// Now returns the server's time.
func (s *Scripts) Now() time.Time {
	s.T.Helper()
	now, err := s.Redis.Time(context.Background()).Result()
	require.NoError(s.T, err)
	return now
}

// precision is what TTL rounds to.
const precision = 10 * redistest.Hang

// TTL returns the TTL of a key, rounded to 10 minutes, so that the time that a test takes doesn't change it.
func (s *Scripts) TTL(key string) time.Duration {
	s.T.Helper()
	ttl, err := s.Redis.PTTL(context.Background(), key).Result()
	require.NoError(s.T, err)
	return ttl.Round(precision)
}

// Run sends a request whose deadline is d from now. It returns the reply code, the server's time, and any further
// numbers in the reply.
func (s *Scripts) Run(make func(lock.Args) script.Call, state lock.Args, d time.Duration) []int64 {
	s.T.Helper()
	reply := s.Send(make, state, d)
	if n, isNumber := reply.(int64); isNumber { // a successful acquire or release returns one number
		return []int64{Done, n}
	}
	var answer []int64
	for _, part := range reply.([]any) {
		if n, ok := part.(int64); ok { // skip the holder ID
			answer = append(answer, n)
		}
	}
	return answer
}

// Send is like Run, but returns the reply as go-redis decodes it.
func (s *Scripts) Send(make func(lock.Args) script.Call, state lock.Args, d time.Duration) any {
	s.T.Helper()
	state.Key, state.Channel, state.Deadline = s.Key, "channel", s.Now().Add(d).UnixMilli()
	reply := runner.New(s.Redis).Once(context.Background(), make(state))
	require.NoError(s.T, reply.Err)
	return reply.Val
}

// request is one step of a history.
type request struct {
	what  string
	make  func(lock.Args) script.Call
	state lock.Args
	takes bool // it may create the key
}

// farDeadline is the deadline of a request that is meant to arrive in time.
const farDeadline = 24 * time.Hour

// Takes is like Does for a request that may acquire the lock.
func (s *Scripts) Takes(what string, make func(lock.Args) script.Call, state lock.Args, code, again int64, leaves string) {
	s.T.Helper()
	s.play(request{what, make, state, true}, code, again, leaves)
}

// Does runs the next request of a history. It expects the reply code code, the code again for an immediate
// duplicate, and the state leaves from Look.
//
// It then replays every request sent so far, as delayed duplicates: well before their deadline, just before it, and
// after it. No replay may affect a current holder.
func (s *Scripts) Does(what string, make func(lock.Args) script.Call, state lock.Args, code, again int64, leaves string) {
	s.T.Helper()
	s.play(request{what, make, state, false}, code, again, leaves)
}

func (s *Scripts) play(r request, code, again int64, leaves string) {
	s.T.Helper()
	require.Equal(s.T, code, s.Run(r.make, r.state, farDeadline)[0], r.what)
	require.Equal(s.T, leaves, s.Look(), r.what)
	saved := s.save()
	require.Equal(s.T, again, s.Run(r.make, r.state, farDeadline)[0], "a second copy of %q", r.what)
	s.restore(saved)
	s.sent = append(s.sent, r)
	for _, old := range s.sent {
		for _, left := range []time.Duration{farDeadline, precision / 3, 0} {
			code := s.Run(old.make, old.state, left)[0]
			s.compare(leaves, old, code, left, fmt.Sprintf("after %q a copy of %q with %v left (answer %d)", r.what, old.what, left, code))
			s.restore(saved)
		}
	}
}

// compare checks the effect of a delayed duplicate.
func (s *Scripts) compare(before string, old request, code int64, left time.Duration, what string) {
	s.T.Helper()
	before, now := counts.ReplaceAllString(before, ""), counts.ReplaceAllString(s.Look(), "")
	if now == before {
		return
	}
	if !old.takes || code != Done && code != Taken {
		require.Equal(s.T, before, now, what)
	}
	was, _, _ := strings.Cut(before, " |")
	is, _, _ := strings.Cut(now, " |")
	holders := strings.Fields(was)
	joined := slices.DeleteFunc(strings.Fields(is), func(h string) bool { return slices.Contains(holders, h) })
	switch {
	case was == Free:
	case strings.HasPrefix(was, "read "): // other readers may join
		require.Len(s.T, strings.Fields(is), len(holders)+len(joined), what)
	default:
		require.Equal(s.T, was, is, what)
	}
	for _, h := range joined { // an unwanted hold must expire by the request's deadline
		if _, life, ok := strings.Cut(h, "="); ok {
			d, err := time.ParseDuration(life)
			require.NoError(s.T, err)
			require.LessOrEqual(s.T, d, left.Round(precision), what)
		}
	}
}

// Free is how Look describes a lock without holders.
const Free = "free"

// counts matches hold counts. A delayed duplicate may leave them stale until the next change, which is harmless
// because no decision depends on them.
var counts = regexp.MustCompile(`#[\d+]+`)

const (
	// saveScript returns the name, TTL and value of each key whose name contains ARGV[1].
	saveScript = `
local saved = {}
for _, key in ipairs(redis.call('KEYS', '*')) do
  if string.find(key, ARGV[1], 1, true) then
    table.insert(saved, key)
    table.insert(saved, math.max(redis.call('PTTL', key), 0))
    table.insert(saved, redis.call('DUMP', key))
  end
end
return saved`
	// restoreScript replaces those keys with a result of saveScript, which follows ARGV[1].
	restoreScript = `
for _, key in ipairs(redis.call('KEYS', '*')) do
  if string.find(key, ARGV[1], 1, true) then
    redis.call('DEL', key)
  end
end
for i = 2, #ARGV, 3 do
  redis.call('RESTORE', ARGV[i], ARGV[i + 1], ARGV[i + 2])
end
return 0`
)

// save takes a snapshot of all keys.
func (s *Scripts) save() []any {
	s.T.Helper()
	saved, err := s.Redis.Eval(context.Background(), saveScript, nil, s.Key).Slice()
	require.NoError(s.T, err)
	return saved
}

// restore restores a snapshot from save.
func (s *Scripts) restore(saved []any) {
	s.T.Helper()
	require.NoError(s.T, s.Redis.Eval(context.Background(), restoreScript, nil, append([]any{s.Key}, saved...)...).Err())
}

// Texts returns the source, as sent to Redis, of the scripts called name, or of all scripts if name is empty.
func Texts(name string) (texts []string) {
	for _, s := range script.All {
		if s.Name() == name || name == "" {
			texts = append(texts, s.Source())
		}
	}
	return texts
}

// Sends returns a function that matches the commands that send a script with the given name, by its hash or as text.
func Sends(t testing.TB, name string) func(cmd []string) bool {
	t.Helper()
	var forms []string
	for _, text := range Texts(name) {
		forms = append(forms, text, redis.NewScript(text).Hash())
	}
	require.NotEmpty(t, forms, name)
	return func(cmd []string) bool {
		return len(cmd) > 1 && strings.HasPrefix(strings.ToLower(cmd[0]), "eval") && slices.Contains(forms, cmd[1])
	}
}
