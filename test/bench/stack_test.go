//go:build verify

package bench

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A sender's stack must not grow again after task.GrowStack. TLS has a lock's deepest calls, and never sends inline. An
// idempotent call adds pipelined reads. Frames that are too large crash every run. A slow path of the allocator may crash a
// single run, and costs nothing on average.
func TestCommandFitsIntoTheSendersStack(t *testing.T) {
	program := filepath.Join(t.TempDir(), "stack")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./testdata/stack")
	build.Env = append(os.Environ(), "GOFLAGS=-buildvcs=false") // the flags of the tests change the frames
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	file := redistest.CertificateFile(t, key)
	url := "rediss://" + redistest.Start(t, redistest.TLSArgs(file)...).Client(t).Options().Addr + "?tls_ca_file=" + file
	t.Run("lock with TLS", func(t *testing.T) { requireFits(t, program, "lock", url) })
	t.Run("idempotent call", func(t *testing.T) { requireFits(t, program, "idempotent", redistest.Start(t).URL()) })
}

func requireFits(t *testing.T, program string, args ...string) {
	t.Helper()
	const runs = 40
	var crashes []string
	for range runs {
		if output, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
			require.Contains(t, string(output), "stack overflow")
			crashes = append(crashes, string(output))
		}
	}
	t.Logf("%d of %d runs outgrew the stack", len(crashes), runs)
	if len(crashes) > runs/2 {
		t.Fatalf("move a rare case out of one of these frames; see internal/conn/transport/doc.go:\n%s", crashes[0])
	}
}
