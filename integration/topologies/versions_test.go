package topologies

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// serversEnv lists the servers of TestVersions, separated as in PATH. The default is those that scripts/programs.sh
// has fetched.
const serversEnv = "HOLDFAST_TEST_SERVERS"

// fetched is how many there are if none is missing.
const fetched = 3

func servers(t *testing.T) []string {
	t.Helper()
	if list := os.Getenv(serversEnv); list != "" {
		return filepath.SplitList(list)
	}
	found, err := filepath.Glob("../../.cache/servers/*/bin/*-server")
	require.NoError(t, err)
	found = slices.DeleteFunc(found, func(path string) bool {
		_, err := os.Stat(filepath.Dir(path) + "/../whole")                                              // or its download was interrupted
		return err != nil || strings.Contains(path, "/valkey-") && filepath.Base(path) == "redis-server" // as Valkey calls itself, too
	})
	require.GreaterOrEqual(t, len(found), fetched, "servers are missing: run scripts/programs.sh servers, or set %s", serversEnv)
	return found
}

// Runs every script and its Go side on servers other than the one from PATH, which all other tests use. What works on
// a single server may fail on a cluster, or on a server without sharded channels.
func TestVersions(t *testing.T) {
	for _, binary := range servers(t) {
		for _, kind := range []topology.Kind{topology.Single, topology.Cluster} {
			t.Run(filepath.Base(filepath.Dir(filepath.Dir(binary)))+"/"+string(kind), func(t *testing.T) {
				t.Parallel()
				top := topology.Run(t, kind, topology.Options{Binary: binary, DownAfter: quiet})
				info, err := top.Nodes()[0].Admin().Info(t.Context(), "server").Result()
				require.NoError(t, err)
				for line := range strings.Lines(info) {
					if strings.HasPrefix(line, "redis_version:") || strings.HasPrefix(line, "valkey_version:") {
						t.Log(strings.TrimSpace(line))
					}
				}
				p := scenario.On(top)
				t.Run("Contract", func(t *testing.T) { t.Parallel(); p.Contract(t, scenario.Locks()[0]) })
				t.Run("Smoke", func(t *testing.T) { t.Parallel(); p.Smoke(t) })
				t.Run("PermitsCountOnce", func(t *testing.T) { t.Parallel(); p.PermitsCountOnce(t) })
				t.Run("QueueNotesNoRefusal", func(t *testing.T) { t.Parallel(); p.QueueNotesNoRefusal(t) })
				if kind == topology.Cluster {
					t.Run("SlotMoves", func(t *testing.T) {
						t.Parallel()
						scenario.SlotMovesWhileSomeoneWaits(t, top, holdfast.Auto)
						scenario.SlotMovesUnderACrowd(t, top)
					})
				}
			})
		}
	}
}
