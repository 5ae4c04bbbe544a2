package relection_test

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// server is for the examples.
var server *redistest.Server

//go:noinline
func TestMain(m *testing.M) {
	redistest.Main(m, func(s *redistest.Server) { server = s })
}
