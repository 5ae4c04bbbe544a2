package inspect

import (
	"regexp"
	"strings"

	"github.com/holdfast-go/holdfast/internal/job"
	"github.com/holdfast-go/holdfast/internal/keys"
)

// A pass is one SCAN of a server.
type pass struct {
	pattern string
	// mappings each return the main key of the primitive that a matching key may belong to, or "".
	mappings []func(key string) string
	// jobs is the pattern for the main keys of the jobs whose records the pass finds, or "".
	jobs string
}

func newPass(pattern string, mappings ...func(key string) string) pass {
	return pass{pattern: pattern, mappings: mappings}
}

func (p pass) mainKeys(found []string) (main []string) {
	for _, key := range found {
		for _, mapping := range p.mappings {
			if m := mapping(key); m != "" {
				main = append(main, m)
			}
		}
	}
	return main
}

// jobKeys returns the main keys of the jobs whose records were found. It matches them itself, because a pattern such as
// *job* matches the key of every record.
func (p pass) jobKeys(found []string) (main []string) {
	for _, key := range found {
		if m := mainKeyOfRecord(key); m != "" && matchGlob(p.jobs, m) {
			main = append(main, m)
		}
	}
	return main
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

// passesFor returns the passes that find the primitives and jobs whose main keys match p. helpers is
// helperPattern or queuePrefix.
func passesFor(p, helpers string) []pass {
	passes := primitivePasses(p, helpers)
	if strings.HasSuffix(p, "*") && !strings.HasSuffix(p, `\*`) { // a record's key begins with the main key
		passes[0].jobs = p
		return passes
	}
	return append(passes, jobPass(p))
}

// jobPass finds the jobs whose main keys match p.
func jobPass(p string) pass { return pass{pattern: p + ":holdfast:*job", jobs: p} }

// permitsSuffix ends the key of the permits of an expirable semaphore.
const permitsSuffix = ":timeout"

// primitivePasses returns the passes that find the primitives whose main keys match p. One without a main key, such as a
// free fenced lock or a semaphore whose limit is an argument, is found through its helper keys.
func primitivePasses(p, helpers string) []pass {
	passes := []pass{
		newPass(p, skipHelper),
		newPass(helpers+"{"+p+"}", mainKeyOfWrapped),
		newPass(helpers+p, mainKeyOfUnwrapped),
	}
	wrapped := func(key string) string { return ifWrapped(trimPermitsSuffix(key)) }
	unwrapped := func(key string) string { return ifUnwrapped(trimPermitsSuffix(key)) }
	// Each pass visits all keys, so the usual patterns find permits without one where they can.
	start, isPrefix := strings.CutSuffix(p, "*")
	switch {
	case p == "*":
		passes[0] = newPass(p, skipHelper, wrapped, unwrapped)
		return passes
	case strings.HasPrefix(p, "{"): // all names have their own hash tag
		return append(passes, newPass(p+permitsSuffix, trimPermitsSuffix))
	case strings.ContainsAny(start, "{*?["):
		passes = append(passes, newPass(p+permitsSuffix, unwrapped))
	case isPrefix:
		passes[0] = newPass(p, skipHelper, unwrapped)
	}
	return append(passes, newPass("{"+p+"}"+permitsSuffix, wrapped))
}

// trimPermitsSuffix returns what precedes permitsSuffix, or "" for any other key.
func trimPermitsSuffix(key string) string {
	if rest, ok := strings.CutSuffix(key, permitsSuffix); ok {
		return rest
	}
	return ""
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

// helperPattern matches the prefixes of token and queue keys. It spells out five letters, because a wildcard could
// match part of the name.
const helperPattern = "redisson_lock_[tq][ou][ke][eu][ne]:"

// queuePrefix begins the key of a fair lock's queue.
const queuePrefix = "redisson_lock_queue:"

// trimHelperPrefix returns what follows the prefix of a token or queue key, or "" for any other key.
func trimHelperPrefix(key string) string {
	for _, label := range []string{"redisson_lock_token:", queuePrefix} {
		if rest, ok := strings.CutPrefix(key, label); ok {
			return rest
		}
	}
	return ""
}

// mainKeyOfWrapped returns the main key of a helper key that added braces around it, or "".
func mainKeyOfWrapped(key string) string { return ifWrapped(trimHelperPrefix(key)) }

// mainKeyOfUnwrapped returns the main key of a helper key if the main key has its own braces, or "".
func mainKeyOfUnwrapped(key string) string { return ifUnwrapped(trimHelperPrefix(key)) }

// ifWrapped returns unwrap(s) if s has added braces, or "".
func ifWrapped(s string) string {
	if name := unwrap(s); name != s {
		return name
	}
	return ""
}

// ifUnwrapped returns s if it has its own braces, or "".
func ifUnwrapped(s string) string {
	if unwrap(s) == s {
		return s
	}
	return ""
}

// skipHelper returns key, or "" if it is a helper key.
func skipHelper(key string) string {
	for _, label := range []string{"redisson_lock_token:", queuePrefix, "redisson_lock_timeout:", "redisson_unlock_latch:"} {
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
var private = regexp.MustCompile(`(?s):holdfast:(\{.*\}:)?(alive|writers|readers|leader|opened|priority|queue(:\d+)?(:tickets)?|queue:limits|group|job|result|last:[\w-]+|rate:\S+)$|:rwlock_timeout:\d+$`)
