package relection

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

var server *redistest.Server

func TestMain(m *testing.M) {
	redistest.Main(m, func(s *redistest.Server) { server = s })
}

// Server returns the server that the package's tests share.
func Server() *redistest.Server { return server }
