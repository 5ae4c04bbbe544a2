package golden

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// For every method of Redisson's locks and synchronizers, the table for its type in docs/redisson-methods.md lists a
// counterpart or the reason why there is none.
func TestEveryMethodHasACounterpart(t *testing.T) {
	record, err := os.ReadFile("testdata/redisson-methods.txt")
	require.NoError(t, err)
	page, err := os.ReadFile("../../docs/redisson-methods.md")
	require.NoError(t, err)
	tables := tablesOf(string(page))
	methods := 0
	var table string
	for line := range strings.Lines(string(record)) {
		line = strings.TrimRight(line, "\n")
		if !strings.HasPrefix(line, "  ") {
			table, _, _ = strings.Cut(line, " ")
			if table == "java.util.concurrent.locks.Lock" {
				table = "RLock" // which extends it
			}
			continue
		}
		_, method, ok := strings.Cut(strings.TrimPrefix(line, "  "), " ")
		if !ok || !strings.Contains(method, "(") { // newCondition(): unsupported
			method = "newCondition()"
		}
		methods++
		if strings.Contains(method, "(options.CommonOptions)") {
			method = "options.CommonOptions" // one line for all of them
		}
		require.Contains(t, tables[table], "`"+method+"`", "in the page's table of %s", table)
	}
	require.Greater(t, methods, 100)
	require.Len(t, tables, 8)
}

// tablesOf returns the page's tables by type. The type is the heading of the table's section.
func tablesOf(page string) map[string]string {
	types := regexp.MustCompile(`^## (R[A-Z][A-Za-z]+|RedissonClient)\b`)
	tables := make(map[string]string)
	var table string
	for line := range strings.Lines(page) {
		switch found := types.FindStringSubmatch(line); {
		case found != nil:
			table = found[1]
		case strings.HasPrefix(line, "## "):
			table = ""
		case table != "" && strings.HasPrefix(line, "| "):
			counterpart, _, _ := strings.Cut(line, " | ") // the first column is Redisson's
			tables[table] += counterpart + "\n"
		}
	}
	return tables
}
