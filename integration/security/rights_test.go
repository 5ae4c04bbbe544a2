package security

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// permissions is the permissions in one row of docs/acl.md.
type permissions struct{ keys, channels, commands []string }

// documented reads the table of docs/acl.md.
func documented(t *testing.T) map[string]permissions { return readRows(t, "../../docs/acl.md") }

func readRows(t *testing.T, path string) map[string]permissions {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	rows := make(map[string]permissions)
	for line := range strings.Lines(string(text)) {
		line = strings.ReplaceAll(line, `\|`, "\x00")
		cells := strings.Split(strings.TrimSpace(line), "|")
		if len(cells) != 6 || !strings.Contains(cells[4], "`") {
			continue
		}
		rows[strings.TrimSpace(cells[1])] = permissions{quoted(cells[2]), quoted(cells[3]), quoted(cells[4])}
	}
	require.NotEmpty(t, rows)
	return rows
}

// A plain lock needs only these keys and channels, however the table changes. An application with its own prefix
// therefore can't touch the locks of others.
func TestACLLockNeedsItsPrefixAlone(t *testing.T) {
	lock := documented(t)["Lock"]
	require.Equal(t, []string{"app:*"}, lock.keys)
	require.Equal(t, []string{"redisson_lock__channel:{app:*}"}, lock.channels)
}

// The line to paste matches the table.
func TestACLLineToPaste(t *testing.T) {
	text, err := os.ReadFile("../../docs/acl.md")
	require.NoError(t, err)
	lock := documented(t)["Lock"]
	require.Contains(t, string(text), "\nACL SETUSER app reset on >PASSWORD resetkeys resetchannels -@all ~"+strings.Join(lock.keys, " ~")+
		" &"+strings.Join(lock.channels, " &")+" +"+strings.Join(slices.Concat(lock.commands, documented(t)[replicasRow].commands), " +")+"\n")
}

// quoted returns the words between backquotes.
func quoted(cell string) (words []string) {
	for i, w := range strings.Split(cell, "`") {
		if i%2 == 1 {
			words = append(words, strings.ReplaceAll(w, "\x00", "|"))
		}
	}
	return words
}

// without returns a list of permissions with one removed.
func without(words []string, lacks string) []string {
	return slices.DeleteFunc(slices.Clone(words), func(w string) bool { return w == lacks })
}

// user creates a user with exactly these permissions on the test's server, and returns its URL. It replaces the prefix
// app: in the permissions with prefix.
func (r permissions) user(t *testing.T, name, prefix string) (url string) {
	t.Helper()
	r.make(t, redistest.For(t).Client(t, func(o *redis.Options) { o.PoolSize = 1 }), name, prefix)
	return "redis://" + name + ":" + escaped + "@" + redistest.For(t).Addr() + "/0?pool_size=4"
}

func (r permissions) make(t *testing.T, rdb *redis.Client, name, prefix string) {
	t.Helper()
	args := []any{"acl", "setuser", name, "reset", "on", ">" + password, "resetkeys", "resetchannels", "-@all"}
	for _, k := range r.keys {
		args = append(args, "~"+strings.ReplaceAll(k, "app:", prefix))
	}
	for _, c := range r.channels {
		args = append(args, "&"+strings.ReplaceAll(c, "app:", prefix))
	}
	for _, c := range r.commands {
		args = append(args, "+"+c)
	}
	require.NoError(t, rdb.Do(t.Context(), args...).Err())
}

const (
	password = "s3:cr/e@t"
	// escaped is the password, escaped for a URL.
	escaped = "s3%3Acr%2Fe%40t"
)
