// Package copies tests a numbered script (see package numbered) against duplicate commands on a real server. It
// runs each command several times and then replays all earlier ones, as a bad network might. Only tests import it.
package copies

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// Bench runs the operations of a script, each as a separate command.
type Bench struct {
	tb     testing.TB
	rdb    *redis.Client
	script *script.Script
	keys   []string
	state  func() string
	sent   []script.Call
}

// New returns a Bench. The script's KEYS are key, a command record, more, and a key that never exists. The state
// function returns everything that a duplicate might change.
func New(tb testing.TB, rdb *redis.Client, state func() string, s *script.Script, key string, more ...string) *Bench {
	return &Bench{tb: tb, rdb: rdb, script: s, keys: keys.WithMigrationGuard(append([]string{key, key + ":record"}, more...)...), state: state}
}

const forAWhile = 60_000 // ms

// Run runs an operation and returns its result. The test fails if a duplicate of this or an earlier operation gets
// a different result or changes the state.
func (b *Bench) Run(do string, values ...any) (result string) {
	b.tb.Helper()
	args := script.ArgsOf(values...)
	end := b.rdb.Time(context.Background()).Val().UnixMilli() + forAWhile
	b.sent = append(b.sent, script.NewCall(b.script, b.keys, len(b.sent)+1, forAWhile, end, args.Len(), do, args))
	result = b.once(b.sent[len(b.sent)-1])
	state := b.state()
	for i, c := range slices.Backward(b.sent) {
		for range 2 {
			if got := b.once(c); got != result {
				b.tb.Fatalf("%s %q returned %s: copy %d returns %s", do, args, result, i, got)
			}
			if got := b.state(); got != state {
				b.tb.Fatalf("after %s %q there was %s; copy %d made it %s", do, args, state, i, got)
			}
		}
	}
	return result
}

// once sends c once and returns the result stored in the command record.
func (b *Bench) once(c script.Call) string {
	b.tb.Helper()
	reply := runner.New(b.rdb).Once(context.Background(), c)
	if reply.Err != nil {
		b.tb.Fatal(reply.Err)
	}
	parts := strings.SplitN(fmt.Sprint(reply.Val), " ", 3)
	if len(parts) != 3 || parts[1] != strconv.Itoa(len(b.sent)) {
		b.tb.Fatalf("command %d was answered %v", len(b.sent), reply.Val)
	}
	return parts[2]
}
