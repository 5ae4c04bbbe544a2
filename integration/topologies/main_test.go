// Package topologies runs the same tests on every topology and server version. The documentation of the integration module
// says how to run them.
package topologies

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/integration/internal/scenario"
)

//go:noinline
func TestMain(m *testing.M) {
	scenario.Child()
	// These tests mostly wait. An explicit -parallel is respected.
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		if err := f.Value.Set("8"); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m)
}
