package inspect

import (
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/feature/job"
)

// The helper keys through which a primitive without a main key is found.
const (
	tokenPrefix   = "redisson_lock_token:" // a free fenced lock
	queuePrefix   = "redisson_lock_queue:" // a free fair lock with waiters
	permitsSuffix = ":timeout"             // a semaphore whose limit is an argument
	recordPattern = ":holdfast:*job"       // a job between its runs
)

// A search selects the primitives and jobs whose main keys match a pattern.
type search struct {
	pattern     string
	onlyJobs    bool
	skipsTokens bool
}

// canSeek reports whether it matters to scanPatterns if the server seeks.
func (s search) canSeek() bool { return !s.onlyJobs && strings.IndexAny(s.pattern, "*?[") != 0 }

// scanPatterns returns the patterns for SCAN. Every helper key contains its main key, so one scan finds both.
func (s search) scanPatterns(seeks bool) []string {
	switch {
	case s.onlyJobs:
		return []string{s.pattern + recordPattern}
	case seeks:
		return s.seekPatterns()
	}
	inner := strings.TrimLeft(s.pattern, "*")
	inner = strings.TrimRight(inner, `*\`) // a backslash would escape the star that follows
	if inner == "" {
		return []string{"*"} // for this pattern, Redis skips the matching
	}
	return []string{"*" + inner + "*"}
}

// seekPatterns returns one pattern for each form of key, for a server that seeks to the literal beginning of a pattern. A
// helper key adds braces to a main key that has none.
func (s search) seekPatterns() []string {
	main := s.pattern
	if endsInEscape(main) {
		main += `\`
	}
	wrapped := "{" + main + "}"
	patterns := []string{main, wrapped + permitsSuffix, queuePrefix + main, queuePrefix + wrapped}
	if rest, endsInStar := strings.CutSuffix(main, "*"); !endsInStar || endsInEscape(rest) { // otherwise main covers these
		patterns = append(patterns, main+permitsSuffix, main+recordPattern)
	}
	if !s.skipsTokens {
		patterns = append(patterns, tokenPrefix+main, tokenPrefix+wrapped)
	}
	return patterns
}

// endsInEscape reports whether a pattern ends in a backslash that would escape whatever follows.
func endsInEscape(pattern string) bool {
	return (len(pattern)-len(strings.TrimRight(pattern, `\`)))%2 == 1
}

// mainKeys returns the matching main keys of the primitives and of the jobs that the keys of a scan may belong to.
func (s search) mainKeys(found []string) (primitives, jobs []string) {
	for _, key := range found {
		jobs = append(jobs, mainKeyOfRecord(key))
		if !s.onlyJobs {
			primitives = append(primitives, skipHelper(key), s.mainKeyOfHelper(key))
		}
	}
	isOther := func(key string) bool { return key == "" || !matchGlob(s.pattern, key) }
	return slices.DeleteFunc(primitives, isOther), slices.DeleteFunc(jobs, isOther)
}

// mainKeyOfHelper returns the main key of a token, a fair lock's queue or a set of permits, or "" for any other key.
func (s search) mainKeyOfHelper(key string) string {
	if rest, ok := strings.CutPrefix(key, tokenPrefix); ok {
		if s.skipsTokens {
			return ""
		}
		return unwrap(rest)
	}
	if rest, ok := strings.CutPrefix(key, queuePrefix); ok {
		return unwrap(rest)
	}
	switch rest, ok := strings.CutSuffix(key, permitsSuffix); {
	case !ok:
		return ""
	case strings.HasPrefix(s.pattern, "{"): // all names have their own hash tag
		return rest
	default:
		return unwrap(rest)
	}
}

// mainKeyOfRecord reverses job.RecordKey. It returns "" for any other key.
func mainKeyOfRecord(key string) string {
	if !strings.HasSuffix(key, ":job") {
		return ""
	}
	main, hasOwnTag := strings.CutSuffix(key, ":holdfast:job")
	if !hasOwnTag {
		main, _, _ = strings.Cut(key, ":holdfast:{")
	}
	if job.RecordKey(main) != key || keys.Check(main) != nil {
		return ""
	}
	return main
}

// unwrap returns the name in a helper key's hash tag: s without the added braces, or s itself if the name has its own.
// It returns "" if s has no braces.
func unwrap(s string) string {
	if inner, ok := strings.CutPrefix(s, "{"); ok {
		if inner, ok := strings.CutSuffix(inner, "}"); ok && !strings.ContainsAny(inner, "{}") {
			return inner
		}
	}
	if !strings.Contains(s, "{") {
		return ""
	}
	return s
}

// skipHelper returns key, or "" if it is a helper key.
func skipHelper(key string) string {
	for _, label := range []string{tokenPrefix, queuePrefix, "redisson_lock_timeout:", "redisson_lock_alive:", "redisson_unlock_latch:"} {
		if strings.HasPrefix(key, label) {
			return ""
		}
	}
	// The expression is slow, and most keys contain neither word.
	if (strings.Contains(key, ":holdfast:") || strings.Contains(key, ":rwlock_timeout:")) && private.MatchString(key) {
		return ""
	}
	return key
}

// private matches the suffixed helper keys that no other program would create.
var private = regexp.MustCompile(`(?s):holdfast:(\{.*\}:)?(alive|writers|readers|leader|opened|queue(:\d+)?(:tickets)?|queue:limits|group|job|result|last:[\w-]+|rate:\S+)$|:rwlock_timeout:\d+$`)
