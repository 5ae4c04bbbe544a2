package numbered

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/base/reuse"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	reuse.Quarantine()
	redistest.Main(m, nil)
}
