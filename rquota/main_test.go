package rquota_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// server is for the examples.
var server *redistest.Server

//go:noinline
func TestMain(m *testing.M) {
	redistest.Main(m, func(s *redistest.Server) { server = s })
}

func connect(t *testing.T, url string, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.Open(url, clienttest.Options(opts...)...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}
