package suites

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/internal/programs"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Kvrocks implements Redis' commands independently, on disk, and runs scripts on LuaJIT.
func TestKvrocks(t *testing.T) {
	t.Parallel()
	bin := programs.Find(t, "others", "kvrocks-2.14.0", "kvrocks")
	kvrocks := func(t *testing.T, strict string) scenario.Place {
		return at(redistest.StartProgram(t, bin, func(dir string, port int) []string {
			return []string{
				"--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--dir", dir, "--log-dir", "stdout", "--workers", "2",
				"--lua-strict-key-accessing", strict,
			}
		}))
	}
	p := kvrocks(t, "no") // the default
	t.Run("Smoke", func(t *testing.T) { t.Parallel(); p.Smoke(t) })
	t.Run("PermitsCountOnce", func(t *testing.T) { t.Parallel(); p.PermitsCountOnce(t) })
	t.Run("Ping", func(t *testing.T) { require.NoError(t, p.Connect(t).Ping(t.Context())) }) // it claims to be Redis 4.0.0

	// Where scripts may write only to declared keys, everything but read-write locks works.
	t.Run("UndeclaredKeysForbidden", func(t *testing.T) {
		t.Parallel()
		p := kvrocks(t, "yes")
		a, b := p.Connect(t), p.Connect(t)
		for kind, try := range scenario.Trials() {
			if err := try(t.Context(), a, b, kind); kind == "read" || kind == "write" {
				require.ErrorContains(t, err, "rwlock_timeout")
			} else {
				require.NoError(t, err, kind)
			}
		}
	})
}
