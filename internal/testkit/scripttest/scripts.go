// Package scripttest runs the scripts of a kind of lock on a real server, copy by copy.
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

	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Answers of a lock's scripts, as internal/lock knows them.
const (
	Gone     = 0
	Done     = 1
	Taken    = 2
	Late     = 3
	Old      = 4
	Foreign  = 5
	BadToken = 6
)

// Scripts runs the scripts of a kind of lock on a real server, copy by copy.
type Scripts struct {
	T     testing.TB
	Redis *redis.Client
	Key   string
	// Look tells what Redis has: Free, or each holder with its count and how long it lasts, as
	// in "a#2=30s", after "read" if there may be several. What stands behind a " | " may
	// differ after a late copy of a take: the last token, or who waits.
	Look func() string

	sent []request
}

// NewScripts makes a bench on a key of its own.
func NewScripts(t testing.TB, rdb *redis.Client) *Scripts {
	s := &Scripts{T: t, Redis: rdb, Key: "scripts:" + t.Name()}
	s.Clear()
	return s
}

// Clear deletes all that has the key in its name.
func (s *Scripts) Clear() {
	s.T.Helper()
	if found := s.keys(); len(found) > 0 {
		require.NoError(s.T, s.Redis.Del(context.Background(), found...).Err())
	}
}

func (s *Scripts) keys() []string {
	s.T.Helper()
	found, err := redistest.Keys(context.Background(), s.Redis, s.Key)
	require.NoError(s.T, err)
	return found
}

// Now is the server's clock.
func (s *Scripts) Now() time.Time {
	s.T.Helper()
	now, err := s.Redis.Time(context.Background()).Result()
	require.NoError(s.T, err)
	return now
}

// Run sends a request that ends after d, and returns the answer: its code, the server's time,
// and what follows of numbers.
func (s *Scripts) Run(make func(lock.Args) script.Call, state lock.Args, d time.Duration) []int64 {
	s.T.Helper()
	state.Key, state.Channel, state.Deadline = s.Key, "channel", s.Now().Add(d).UnixMilli()
	reply := script.NewRunner(s.Redis, script.Config{}).Once(context.Background(), make(state))
	require.NoError(s.T, reply.Err)
	if n, isNumber := reply.Val.(int64); isNumber { // what a take or a free has to say when it is done
		return []int64{Done, n}
	}
	var answer []int64
	for _, part := range reply.Val.([]any) {
		if n, ok := part.(int64); ok { // not who has the lock
			answer = append(answer, n)
		}
	}
	return answer
}

// request is one of a history.
type request struct {
	what  string
	make  func(lock.Args) script.Call
	state lock.Args
	takes bool // it may make the key
}

// enough is when a request of a history ends, if it isn't said to be late.
const enough = time.Hour

// Takes is the next request of a history, which may take the lock: see Does.
func (s *Scripts) Takes(what string, make func(lock.Args) script.Call, state lock.Args, code, again int64, leaves string) {
	s.T.Helper()
	s.play(request{what, make, state, true}, code, again, leaves)
}

// Does is the next request of a history. code is in its answer, again in that to a second
// copy, and leaves is what Look says then.
//
// After it all requests that were sent until then run once more, as copies do that were held
// up on their way: with time left, with hardly any left, and after their end. Nobody who has
// the lock may notice.
func (s *Scripts) Does(what string, make func(lock.Args) script.Call, state lock.Args, code, again int64, leaves string) {
	s.T.Helper()
	s.play(request{what, make, state, false}, code, again, leaves)
}

func (s *Scripts) play(r request, code, again int64, leaves string) {
	s.T.Helper()
	require.Equal(s.T, code, s.Run(r.make, r.state, enough)[0], r.what)
	require.Equal(s.T, leaves, s.Look(), r.what)
	saved := s.save()
	require.Equal(s.T, again, s.Run(r.make, r.state, enough)[0], "a second copy of %q", r.what)
	s.restore(saved)
	s.sent = append(s.sent, r)
	for _, old := range s.sent {
		for _, left := range []time.Duration{enough, 5 * time.Second, 0} {
			code := s.Run(old.make, old.state, left)[0]
			s.compare(leaves, old, code, left, fmt.Sprintf("after %q a copy of %q with %v left (answer %d)", r.what, old.what, left, code))
			s.restore(saved)
		}
	}
}

// compare looks at what a late copy has done.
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
	case strings.HasPrefix(was, "read "): // others may read beside them
		require.Len(s.T, strings.Fields(is), len(holders)+len(joined), what)
	default:
		require.Equal(s.T, was, is, what)
	}
	for _, h := range joined { // nobody wants that: so it ends with the request
		if _, life, ok := strings.Cut(h, "="); ok {
			d, err := time.ParseDuration(life)
			require.NoError(s.T, err)
			require.LessOrEqual(s.T, d, left.Round(10*time.Second), what)
		}
	}
}

// Free is what Look says first of a lock that nobody has.
const Free = "free"

// counts of holds may be out of date after a late copy, until the next change: nobody decides
// anything by them.
var counts = regexp.MustCompile(`#[\d+]+`)

type savedKey struct {
	key, dump string
	ttl       time.Duration
}

// save remembers all keys.
func (s *Scripts) save() (saved []savedKey) {
	s.T.Helper()
	ctx := context.Background()
	for _, key := range s.keys() {
		dump, err := s.Redis.Dump(ctx, key).Result()
		require.NoError(s.T, err)
		saved = append(saved, savedKey{key, dump, max(s.Redis.PTTL(ctx, key).Val(), 0)})
	}
	return saved
}

// restore puts back what save remembered.
func (s *Scripts) restore(saved []savedKey) {
	s.T.Helper()
	s.Clear()
	for _, k := range saved {
		require.NoError(s.T, s.Redis.Restore(context.Background(), k.key, k.ttl, k.dump).Err())
	}
}

// Texts are those that Redis is given of the scripts called name, or of all where name is empty.
func Texts(name string) (texts []string) {
	for _, s := range script.All {
		if s.Name() == name || name == "" {
			texts = append(texts, s.Source())
		}
	}
	return texts
}
