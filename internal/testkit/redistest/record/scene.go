package record

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/keys"
)

// latchPrefix is the prefix of the keys that Redisson uses to detect its own retries. Like ours, they are private
// to the sender.
const latchPrefix = "redisson_unlock_latch:"

// Scene runs one section of a recording on an empty Redis, and captures keys and published messages.
type Scene struct {
	testing.TB
	Redis *redis.Client
	// Anonymous replaces the values that vary between runs, such as client and thread IDs, with the placeholders
	// used in the files.
	Anonymous func(string) string
	// Unrecorded is a key that is newer than the recordings, or empty. It isn't captured.
	Unrecorded string

	sub     *redis.PubSub
	names   idNames
	began   time.Time
	answers []string
	steps   []Step
}

// NewScene flushes the server and returns a Scene on it.
func NewScene(tb testing.TB, rdb *redis.Client) *Scene {
	tb.Helper()
	s := &Scene{TB: tb, Redis: rdb, began: time.Now()}
	require.NoError(tb, rdb.FlushAll(tb.Context()).Err())
	s.sub = rdb.PSubscribe(tb.Context(), "*")
	tb.Cleanup(func() { require.NoError(tb, s.sub.Close()) })
	_, err := s.sub.Receive(tb.Context()) // the confirmation
	require.NoError(tb, err)
	return s
}

// Section returns what has been captured.
func (s *Scene) Section(name string) Section {
	if len(s.answers) > 0 {
		s.steps = append(s.steps, Step{Lines: s.answers})
		s.answers = nil
	}
	return Section{name, s.steps}
}

// Answer records the result of a call, worded as in the recording.
func (s *Scene) Answer(format string, args ...any) {
	s.answers = append(s.answers, s.Anonymous(fmt.Sprintf(format, args...)))
}

// Look ends a step. It records all keys in Redis and the messages published during the step.
func (s *Scene) Look(name string) {
	s.Helper()
	lines := slices.Concat(s.answers, s.keys(), s.messages())
	s.answers = nil
	s.steps = append(s.steps, Step{name, lines, time.Since(s.began)})
}

func (s *Scene) keys() (lines []string) {
	s.Helper()
	all, err := s.Redis.Keys(s.Context(), "*").Result()
	require.NoError(s, err)
	slices.Sort(all)
	for _, key := range all {
		if strings.HasPrefix(key, latchPrefix) || key == s.Unrecorded {
			continue
		}
		kind, err := s.Redis.Type(s.Context(), key).Result()
		require.NoError(s, err)
		ttl, err := s.Redis.PTTL(s.Context(), key).Result()
		require.NoError(s, err)
		if strings.Contains(key, ":holdfast:") {
			s.checkPrivate(key, ttl)
			continue
		}
		life := "no ttl"
		if ttl >= 0 {
			life = fmt.Sprintf("ttl %.0fs", ttl.Seconds())
		}
		line := fmt.Sprintf("key %s | %s | %s | %s", key, kind, life, strings.Join(s.value(key, kind), " "))
		lines = append(lines, comparable(s.Anonymous(line), &s.names))
	}
	return lines
}

// checkPrivate checks that a key unknown to Redisson expires and is in the same slot as its name, as WIRE promises.
func (s *Scene) checkPrivate(key string, ttl time.Duration) {
	s.Helper()
	const noExpiry = -1
	require.NotEqualValues(s, noExpiry, ttl, "the private key %s has no expiry", key)
	base, _, _ := strings.Cut(key, ":holdfast:")
	require.Equal(s, keys.Slot(base), keys.Slot(key), key)
}

func (s *Scene) value(key, kind string) (words []string) {
	s.Helper()
	ctx := s.Context()
	switch kind {
	case "string":
		v, err := s.Redis.Get(ctx, key).Result()
		require.NoError(s, err)
		return []string{escape(v)}
	case "list":
		vs, err := s.Redis.LRange(ctx, key, 0, -1).Result()
		require.NoError(s, err)
		for _, v := range vs {
			words = append(words, escape(v))
		}
	case "hash":
		vs, err := s.Redis.HGetAll(ctx, key).Result()
		require.NoError(s, err)
		for f, v := range vs {
			words = append(words, escape(f), escape(v))
		}
	case "zset":
		now, err := s.Redis.Time(ctx).Result()
		require.NoError(s, err)
		vs, err := s.Redis.ZRangeWithScores(ctx, key, 0, -1).Result()
		require.NoError(s, err)
		for _, v := range vs {
			words = append(words, escape(v.Member.(string)), score(v.Score, now))
		}
	default:
		require.Fail(s, "no primitive leaves this", "key %s: %s", key, kind)
	}
	return words
}

// score formats a timestamp near now as an offset from now, and any other number unchanged.
func score(f float64, now time.Time) string {
	d := time.UnixMilli(int64(f)).Sub(now)
	switch n := int(d.Round(time.Second) / time.Second); {
	case d.Abs() > 24*time.Hour:
		return strconv.FormatFloat(f, 'f', -1, 64)
	case n == 0:
		return "<now0s>"
	default:
		return fmt.Sprintf("<now%+ds>", n)
	}
}

// messages returns the messages published since the last Look. It publishes a marker to find their end.
func (s *Scene) messages() (lines []string) {
	s.Helper()
	const mark = "golden:look"
	require.NoError(s, s.Redis.Publish(s.Context(), mark, "").Err())
	for {
		msg, err := s.sub.ReceiveMessage(s.Context())
		require.NoError(s, err)
		if msg.Channel == mark {
			return lines
		}
		if !strings.Contains(msg.Channel, ":holdfast:") { // Redisson doesn't subscribe to the channels of tickets
			lines = append(lines, s.Anonymous(fmt.Sprintf("msg %s <- %s", msg.Channel, msg.Payload)))
		}
	}
}
