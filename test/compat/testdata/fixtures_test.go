package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

//go:noinline
func TestMain(m *testing.M) { bubble.Main(m) }

// A fixture is what the commit of one format has stored; see dump.
type fixture struct {
	recordedAt time.Time
	states     []string
	commands   [][]any
	statements []string
}

func parseFixture(t *testing.T, path string) fixture {
	text, err := os.ReadFile(path)
	require.NoError(t, err, "record a fixture with scripts/compat.sh record FORMAT COMMIT")
	var f fixture
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		name, args := parseCommand(t, line)
		switch name {
		case "TIME":
			f.recordedAt, err = time.Parse(time.RFC3339Nano, args[0])
			require.NoError(t, err)
		case "SQL":
			f.statements = append(f.statements, args[0])
		default:
			command := []any{name}
			for _, arg := range args {
				command = append(command, arg)
			}
			f.commands = append(f.commands, command)
			if args[0] == writtenKey {
				f.states = append(f.states, args[1:]...)
			}
		}
	}
	require.NotEmpty(t, f.states, "%s has no states", path)
	require.NotZero(t, f.recordedAt, "%s has no time of recording", path)
	return f
}

func parseCommand(t *testing.T, line string) (name string, args []string) {
	name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	for in := strings.NewReader(rest); in.Len() > 0; {
		var arg string
		_, err := fmt.Fscanf(in, "%q", &arg)
		require.NoError(t, err, "line %q", line)
		args = append(args, arg)
	}
	require.NotEmpty(t, args, "line %q", line)
	return name, args
}

// load puts the fixture into a simulated server and a new database, and points the program's variables at them. It must
// be called in a bubble, whose clock it moves to the time of recording, because keys expire and values contain times.
func (f fixture) load(t *testing.T) {
	time.Sleep(time.Until(f.recordedAt))
	var cancel func()
	ctx, cancel = context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)

	w := bubble.New(t, 1)
	rdb = w.Dial(0, bubble.Instant)
	pipe := rdb.Pipeline()
	for _, command := range f.commands {
		pipe.Do(ctx, command...)
	}
	_, err := pipe.Exec(ctx)
	require.NoError(t, err)
	open = func(opts ...holdfast.Option) *holdfast.Client { return w.Client(w.Dial(0, bubble.RoundTrip), opts...) }
	client = connect()

	dbFile = filepath.Join(t.TempDir(), "sqlite.db")
	db, _ := table()
	for _, statement := range f.statements {
		_, err := db.ExecContext(ctx, statement)
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
}

// recordedStates is how many states each fixture has, so that none gets lost.
var recordedStates = map[string]int{"format1": 24, "format2": 26, "format3": 31, "format4": 39, "format5": 43, "format6": 43, "format7": 44, "format8": 45}

// Each file formatN.go has a fixture formatN.txt. The subtests share the program's variables, so none is parallel.
func TestEveryFormatOpens(t *testing.T) {
	files, err := filepath.Glob("format*.go")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	require.Len(t, recordedStates, len(files))
	for _, file := range files {
		format := strings.TrimSuffix(file, ".go")
		t.Run(format, func(t *testing.T) {
			f := parseFixture(t, filepath.Join("fixtures", format+".txt"))
			require.Len(t, f.states, recordedStates[format])
			for _, name := range f.states {
				t.Run(name, func(t *testing.T) {
					s, found := states[name]
					require.True(t, found, "the state has no reader")
					synctest.Test(t, func(t *testing.T) {
						f.load(t)
						failed.Store(false)
						try("read "+name, func() { s.read(name) })
						require.False(t, failed.Load(), "the state doesn't open")
					})
				})
			}
			fmt.Printf("%s: %d states\n", format, len(f.states))
		})
	}
}
