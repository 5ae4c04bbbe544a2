// Package examples checks the example programs and the code in the documentation.
package examples

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// programs lists each example's last line of output. If it has a -without-… flag,
// the entry also has the flag's suffix and the error that the flag causes.
var programs = map[string]struct{ lastLine, without, failure string }{
	"api":      {"20 calls, 5 in any 500ms", "limiter", "20 calls took"},
	"batch":    {"4 pods started, each of them when all were ready", "latch", "were ready"},
	"layers":   {lastLine: "3 transfers are booked, each answer matches the ledger, and the accounts still have 300"},
	"metrics":  {lastLine: "the metrics show 1 deadlock victim and 1 hold that was too long"},
	"nightly":  {"one report was made", "lock", "the report was made"},
	"orders":   {"2 tickets, 2 sold", "lock", "2 tickets were there, and"},
	"payment":  {"25 paid, 25 booked", "lock", "25 were paid, and"},
	"periodic": {"3 pods, and never more than one scheduler", "election", "several schedulers ran at once"},
	"pool":     {"10 queries, never more than 3 at a time; all 3 permits are back", "permits", "too many connections"},
	"schedule": {"one report was made", "lock", "the report was made 3 times"},
	"service":  {lastLine: "one deploy during a charge, and the order was charged once"},
	"shop":     {lastLine: "one catalog, one order, one request too many, six notes, two warehouses per pod"},

	"writebehind": {"the counter is 11", "fence", "the counter is 10"},
}

// Every example is in programs and in the README.
func TestEachExampleIsKnown(t *testing.T) {
	found, err := filepath.Glob("*/main.go")
	require.NoError(t, err)
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	for i, path := range found {
		found[i] = filepath.Dir(path)
		require.Contains(t, programs, found[i])
		require.Contains(t, string(readme), "]("+found[i]+")", "no line in README.md")
	}
	require.Len(t, found, len(programs))
}
