package fence

import (
	"context"
	"crypto/fips140"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

//go:embed set.lua
var setSrc string

var setScript = newScript(setSrc)

// newScript returns a script. Its SHA-1 is only its name in Redis, so it is exempt from GODEBUG=fips140=only.
func newScript(src string) (s *redis.Script) {
	fips140.WithoutEnforcement(func() { s = redis.NewScript(src) })
	return s
}

// Values fences string values in Redis. For each key, a second key stores the largest token that has
// written it. That key is {key}:fence, or key:fence if the key has a hash tag, so both are in the
// same cluster slot. A script checks the token and writes the value atomically. Read values with GET.
//
// A Values is immutable and safe for concurrent use.
type Values struct {
	rdb      redis.Scripter
	fenceTTL time.Duration
	holder   string
}

// ValuesOption configures Values.
type ValuesOption func(*Values) error

// KeepFence makes a fence expire d after the last write or claim. By default, or if d is zero,
// fences never expire, like the tokens of locks. Any other d must be at least one second.
//
// Set d far above the longest time that a holder's write can be delayed.
// Once a fence has expired, an old token is accepted. A d that looks like days in milliseconds, without a unit,
// is invalid, or causes a warning to slog.Default if it is whole milliseconds.
func KeepFence(d time.Duration) ValuesOption {
	return func(v *Values) error {
		if d != 0 && d < time.Second {
			return invalid("KeepFence(%v): must be 0 or at least 1s, and should far exceed any delay of a write", d)
		}
		if d > 0 && d < time.Minute && d%dayInMillis == 0 {
			if d%time.Millisecond != 0 {
				return invalid("KeepFence(%v) lacks its unit: write %d*time.Millisecond, because a number without a unit means nanoseconds", d, int64(d))
			}
			warnOfUnit.Do(func() {
				slog.Warn("holdfast: a duration may lack its unit", "detail", fmt.Sprintf("KeepFence is %v", d),
					"advice", fmt.Sprintf("give it a unit, as in %d*time.Millisecond: a number without a unit means nanoseconds", int64(d)))
			})
		}
		v.fenceTTL = d
		return nil
	}
}

// dayInMillis is a day that was written in milliseconds, without its unit. KeepFence accepts twelve of those or more.
const dayInMillis = 86_400_000

var warnOfUnit sync.Once

// NewValues returns a Values that uses rdb. It doesn't contact Redis.
// A nil client or an invalid option returns holdfast.ErrInvalid.
func NewValues(rdb redis.Scripter, opts ...ValuesOption) (*Values, error) {
	if rdb == nil {
		return nil, invalid("NewValues: the go-redis client is nil")
	}
	v := &Values{rdb: rdb}
	for _, set := range opts {
		if set == nil {
			continue
		}
		if err := set(v); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// By returns a copy of v that writes as the given holder. Pass Hold.Owner. The holder is stored with
// the token. A write then fails with [ErrStale] if another holder has used the same token, which can
// happen after a failover. See the package documentation.
//
// Either all writers of a key should use By, or none.
func (v *Values) By(holder string) *Values {
	by := *v
	by.holder = strings.Clone(holder)
	return &by
}

// Set writes a value, unless a newer holder has written it. The value expires after ttl,
// rounded up to whole milliseconds. Zero means no expiry.
//
// Errors:
//   - [ErrStale], as a [*StaleError].
//   - holdfast.ErrInvalid for an invalid token or key, or a negative ttl. Also if the key or its fence
//     holds other data, which is left unchanged.
//   - holdfast.ErrUnavailable if no sentinel knows the master.
//   - An error from go-redis. The value may have been written, and it is safe to retry.
func (v *Values) Set(ctx context.Context, key string, token int64, value []byte, ttl time.Duration) error {
	if ttl < 0 {
		return invalid("negative TTL %v for %q; use 0 for no expiry", ttl, key)
	}
	return v.run(ctx, key, token, value, wholeMillis(ttl))
}

// Claim raises the fence of a value without changing the value, so that no earlier holder can
// write it afterward. Call it before reading a value that you will write.
// It returns the same errors as [Values.Set].
func (v *Values) Claim(ctx context.Context, key string, token int64) error {
	return v.run(ctx, key, token)
}

func wholeMillis(d time.Duration) int64 {
	n := d.Milliseconds()
	if d%time.Millisecond > 0 {
		n++
	}
	return min(n, maxToken) // Redis adds it to the current time, which must not overflow
}

// Reply codes of set.lua.
const (
	written  = 0
	badValue = -1
	badFence = -2
)

func (v *Values) run(ctx context.Context, key string, token int64, write ...any) error {
	if err := checkToken(token); err != nil {
		return err
	}
	fence, err := fenceKey(key)
	if err != nil {
		return err
	}
	args := append([]any{token, wholeMillis(v.fenceTTL), v.holder}, write...)
	reply, err := setScript.Run(ctx, v.rdb, []string{key, fence}, args...).Int64()
	switch {
	case errors.Is(err, redis.Nil):
		// The script never returns nil: this is a sentinel's reply inside a connection error.
		// It is not wrapped, because callers read redis.Nil as "no such key".
		return fmt.Errorf("%w: fence: write %q: no sentinel knows the master: check the master name: %s",
			holdfast.ErrUnavailable, key, err.Error())
	case err != nil:
		return fmt.Errorf("fence: write %q: %w", key, err)
	case reply == written:
		return nil
	case reply == badValue:
		return invalid("key %q does not hold a string; nothing was written; use another key", key)
	case reply == badFence:
		return invalid("key %q does not hold a token; nothing was written; fix it or use another key", fence)
	}
	return &StaleError{Token: token, Seen: reply}
}

// fenceKey returns the key that stores the largest token for key. It is in the same cluster slot.
func fenceKey(key string) (string, error) {
	_, after, braces := strings.Cut(key, "{")
	switch {
	case key == "":
		return "", invalid("the key is empty")
	case !braces && strings.Contains(key, "}"), braces && strings.IndexByte(after, '}') <= 0:
		return "", invalid("key %q has braces that don't form a hash tag, so its fence would be in another cluster slot; "+
			"remove them or use a complete {…}", key)
	case key[0] == '{' && strings.IndexByte(key, '}') == len(key)-1:
		return "", invalid("key %q is only a hash tag, and would share the fence of %q; use another key", key, key[1:len(key)-1])
	case braces:
		return key + ":fence", nil
	}
	return "{" + key + "}:fence", nil
}
