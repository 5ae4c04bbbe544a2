//go:build verify

package incidents

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// Such replies arrive within the stall timeout, but a new client's first calls fail.
func TestDiagnoseFailsIfEveryReplyIsOverdue(t *testing.T) {
	d := deploy(t, topology.Single, withTLS, 0)
	c, err := holdfast.Open("rediss://" + slowRelay(t, d.primary.Addr(), relayDelays{reply: 2 * time.Second}) + "?tls_ca_file=" + d.caFile)
	require.NoError(t, err)
	defer func() { assert.NoError(t, c.Close()) }()
	checks, err := c.Diagnose(t.Context())
	require.NoError(t, err)
	failed := slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Status == holdfast.CheckFailed })
	require.NotEqual(t, -1, failed, checks)
	require.Contains(t, checks[failed].Detail, "unavailable after 1.5s")
	require.Regexp(t, `WithCommandTimeout to at least \d\ds`, checks[failed].Advice, "10 s, or more if the measured reply was slower")
}
