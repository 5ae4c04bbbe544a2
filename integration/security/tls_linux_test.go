package security

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// Open loads the system's root certificates. On a starved machine that takes seconds, which would time out the first
// command.
func TestTLSRootsAreReadByOpen(t *testing.T) {
	const fresh = "HOLDFAST_TEST_FRESH_PROCESS" // a process reads them once
	if os.Getenv(fresh) == "" {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), fresh+"=1")
		out, err := again.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	ca := newAuthority(t, "authority")
	s := startTLS(t, ca, ca.issue(t, "server", true, tomorrow()), "--requirepass", password)
	p := trusting(ca, ca.issue(t, "client", false, tomorrow()))
	delete(p, "tls_ca_file")
	t.Setenv("SSL_CERT_FILE", ca.file)
	c := open(t, s.url("rediss", s.addr, p))
	require.NoError(t, os.Remove(ca.file))
	h, err := c.Lock("n").Lock(bounded(t))
	require.NoError(t, err)
	require.NoError(t, h.Unlock(bounded(t)))
}
