package holdfasttest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
)

// Code under test may call Ping at startup.
func TestPingPasses(t *testing.T) {
	require.NoError(t, New(t, clienttest.Options()...).Ping(t.Context()))
}
