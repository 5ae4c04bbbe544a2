package worker

import (
	"os"
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// asWorker makes the test binary a client process.
const asWorker = "HOLDFAST_TEST_WORKER"

//go:noinline
func TestMain(m *testing.M) {
	if os.Getenv(asWorker) != "" {
		os.Exit(Main(os.Stdin, os.Stderr))
	}
	redistest.Main(m, nil)
}
