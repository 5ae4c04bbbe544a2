// Package record describes what a program leaves in Redis after each call. It reads recordings from files, captures
// them from a server, and compares them.
package record

import (
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Step is the observed effect of one call, as lines in the recording's format:
//
//	key NAME | type | ttl 30s | value     or: no ttl
//	msg CHANNEL <- payload
//	anything else: the call's result
//
// In a file, results precede the heading of their step, because they were printed before Redis was read. Those
// after the last heading form the step named "".
type Step struct {
	Name  string
	Lines []string
	Took  time.Duration // since the section began; zero in a file
}

// Section is one run from an empty Redis.
type Section struct {
	Name  string
	Steps []Step
}

// String formats the section as in a file, except for the order of lines.
func (s Section) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n", s.Name)
	for _, step := range s.Steps {
		isAnswer := func(line string) bool { return !strings.HasPrefix(line, "key ") && !strings.HasPrefix(line, "msg ") }
		for _, line := range step.Lines {
			if isAnswer(line) {
				fmt.Fprintln(&b, line)
			}
		}
		if step.Name == "" {
			continue
		}
		fmt.Fprintf(&b, "## %s\n", step.Name)
		for _, line := range step.Lines {
			if !isAnswer(line) {
				fmt.Fprintln(&b, line)
			}
		}
	}
	return b.String()
}

// Read reads a recording and normalizes it for comparison.
func Read(tb testing.TB, file string) []Section {
	tb.Helper()
	text, err := os.ReadFile(file)
	require.NoError(tb, err)
	var sections []Section
	var names *idNames
	var answers []string
	flush := func() {
		if len(answers) > 0 {
			s := &sections[len(sections)-1]
			s.Steps = append(s.Steps, Step{Lines: answers})
			answers = nil
		}
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		name, isStep := strings.CutPrefix(line, "## ")
		title, isSection := strings.CutPrefix(line, "# ")
		switch {
		case isSection:
			flush()
			sections = append(sections, Section{Name: title})
			names = &idNames{}
		case len(sections) == 0 || line == "": // the text before the first section describes the file
		case isStep:
			s := &sections[len(sections)-1]
			s.Steps = append(s.Steps, Step{Name: name, Lines: answers})
			answers = nil
		case strings.HasPrefix(line, "key "+latchPrefix):
			// Redisson uses these keys to detect its own retries. Like ours, they are private to the sender.
		case strings.HasPrefix(line, "key "), strings.HasPrefix(line, "msg "):
			steps := sections[len(sections)-1].Steps
			require.NotEmpty(tb, steps, "%s: before any step: %s", file, line)
			last := &steps[len(steps)-1]
			last.Lines = append(last.Lines, comparable(line, names))
		default:
			answers = append(answers, line)
		}
	}
	flush()
	require.NotEmpty(tb, sections, file)
	return sections
}

// comparable replaces random IDs with names, and sorts the fields and members whose order varies between runs.
func comparable(line string, names *idNames) string {
	parts := strings.Split(line, " | ")
	if len(parts) != 4 {
		return line
	}
	pairs := slices.Collect(slices.Chunk(strings.Split(parts[3], " "), 2))
	switch parts[1] {
	case "hash":
		slices.SortFunc(pairs, slices.Compare[[]string])
	case "zset":
		for _, pair := range pairs {
			pair[0] = names.of(pair[0])
		}
		sortMembers(parts[0], pairs)
	}
	parts[3] = strings.Join(slices.Concat(pairs...), " ")
	return strings.Join(parts, " | ")
}

// sortMembers sorts the members of a sorted set by name, unless their scores determine their order.
func sortMembers(key string, pairs [][]string) {
	if strings.HasPrefix(key, "key redisson_lock_alive:") { // waiters renew their heartbeats in any order
		slices.SortFunc(pairs, slices.Compare[[]string])
		return
	}
	// Redis orders members with equal scores by their bytes, which are random.
	for len(pairs) > 0 {
		tied := 1
		for tied < len(pairs) && pairs[tied][1] == pairs[0][1] {
			tied++
		}
		slices.SortFunc(pairs[:tied], slices.Compare[[]string])
		pairs = pairs[tied:]
	}
}

// idNames names the random IDs of one section in order of appearance, so that a permit can be recognized across
// steps.
type idNames struct{ seen []string }

var rawByte = regexp.MustCompile(`\\x[0-9a-f]{2}`)

// of replaces the 16 random bytes of a member with a name. They are the whole member for an expirable permit, and
// packed between a length and a number for a limiter's grant.
func (n *idNames) of(member string) string {
	if !rawByte.MatchString(member) {
		return member
	}
	raw := rawByte.ReplaceAllStringFunc(member, func(x string) string {
		b, _ := hex.DecodeString(x[2:]) // the pattern guarantees hex
		return string(b)
	})
	switch {
	case len(raw) == 16:
		return n.name(raw)
	case len(raw) == 21 && raw[0] == 16:
		return `\x10` + n.name(raw[1:17]) + escape(raw[17:])
	}
	return member
}

func (n *idNames) name(raw string) string {
	i := slices.Index(n.seen, raw)
	if i < 0 {
		i = len(n.seen)
		n.seen = append(n.seen, raw)
	}
	return fmt.Sprintf("<id %d>", i+1)
}

// escape writes raw bytes as the record does.
func escape(s string) string {
	var b strings.Builder
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' || s[i] == '\\' {
			fmt.Fprintf(&b, `\x%02x`, s[i])
		} else {
			b.WriteByte(s[i])
		}
	}
	return b.String()
}
