package keys

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	page = "../../docs/keys.md"
	// everyClient is the writer of the rows that apply to all scenarios.
	everyClient = "every client"
)

// row is one key of one writer. A line of the page that names several has a row for each pair.
type row struct {
	writer, key, dataType string
	expires               bool
	line                  string
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

func readTable(t *testing.T) (rows []row) {
	t.Helper()
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	_, body, found := strings.Cut(string(text), "|---|---|---|---|\n")
	require.True(t, found, "%s has no table with four columns", page)
	body, _, _ = strings.Cut(body, "\n\n")
	for line := range strings.Lines(body) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		require.Len(t, cells, 4, line)
		keys := codeSpan.FindAllStringSubmatch(cells[1], -1)
		require.NotEmpty(t, keys, line)
		for writer := range strings.SplitSeq(strings.ReplaceAll(cells[0], "`", ""), ", ") {
			for _, key := range keys {
				rows = append(rows, row{writer, key[1], cells[2], !strings.HasPrefix(cells[3], "**No expiry**"), line})
			}
		}
	}
	return rows
}

// matches reports whether key has the form of r. names is a regular expression for <name>.
func (r row) matches(key, names string) bool {
	placeholders := strings.NewReplacer("<name>", "(?:"+names+")", "<client>", `[^:{}]+`, "<holder>", `[^:{}]+:[^:]+:\d+`, "<limit>", `\d+`)
	return regexp.MustCompile("^" + placeholders.Replace(regexp.QuoteMeta(r.key)) + "$").MatchString(key)
}

// findRow returns the row of a key that a scenario has written. A row of "A with B" replaces that of A.
func findRow(rows []row, s scenario, key string) (row, bool) {
	base, _, _ := strings.Cut(s.writer, " with ")
	for _, writer := range []string{s.writer, base, everyClient} {
		if i := slices.IndexFunc(rows, func(r row) bool { return r.writer == writer && r.matches(key, s.names) }); i >= 0 {
			return rows[i], true
		}
	}
	return row{}, false
}

// compare returns the rows that a scenario has produced, and where its keys contradict the table.
func compare(rows []row, s scenario, seen map[string]sighting) (produced []row, problems []string) {
	for key, got := range seen {
		r, isListed := findRow(rows, s, key)
		switch {
		case !isListed:
			problems = append(problems, fmt.Sprintf("%s writes %s, which the table doesn't list", s.writer, key))
		case r.expires && got.lackedExpiry:
			problems = append(problems, fmt.Sprintf("%s leaves %s without expiry, but the table says that it expires", s.writer, key))
		case r.dataType != got.dataType:
			problems = append(problems, fmt.Sprintf("%s writes %s as a %s, but the table says %s", s.writer, key, got.dataType, r.dataType))
		case r.expires || got.lackedExpiry:
			produced = append(produced, r)
		}
	}
	return produced, problems
}

func TestContradictionsAreFound(t *testing.T) {
	t.Parallel()
	rows := []row{{"A", "<name>", "hash", true, ""}, {"A", "{<name>}:x", "string", false, ""}, {"A with B", "{<name>}:x", "string", true, ""}}
	for _, c := range []struct {
		writer, key string
		got         sighting
		produced    []row
		problem     string
	}{
		{"A", "n", sighting{dataType: "hash"}, rows[:1], ""},
		{"A with B", "n", sighting{dataType: "hash"}, rows[:1], ""},
		{"A", "{n}:x", sighting{dataType: "string", lackedExpiry: true}, rows[1:2], ""},
		{"A", "{n}:x", sighting{dataType: "string"}, nil, ""},
		{"A", "n:y", sighting{dataType: "hash"}, nil, "doesn't list"},
		{"C", "n", sighting{dataType: "hash"}, nil, "doesn't list"},
		{"A", "n", sighting{dataType: "list"}, nil, "as a list"},
		{"A with B", "{n}:x", sighting{dataType: "string", lackedExpiry: true}, nil, "without expiry"},
	} {
		produced, problems := compare(rows, scenario{writer: c.writer, names: "n"}, map[string]sighting{c.key: c.got})
		require.Equal(t, c.produced, produced, "%+v", c)
		require.Equal(t, c.problem != "", len(problems) > 0, "%+v", c)
		require.Contains(t, strings.Join(problems, "\n"), c.problem)
	}
}
