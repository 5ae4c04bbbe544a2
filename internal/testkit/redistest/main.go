package redistest

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

// probing ignores the goroutine that a go-redis pool starts after repeated dial failures. It exits up to a second
// after its client is closed.
var probing = goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial")

// Main implements TestMain for a package whose tests share one server. It starts the server, passes it to use, runs
// the tests, stops the server, checks for leaked goroutines, and exits.
func Main(m *testing.M, use func(*Server)) {
	srv, stop, err := StartMain()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	use(srv)
	code := m.Run()
	stop()
	if code == 0 {
		if err := goleak.Find(probing); err != nil {
			fmt.Fprintln(os.Stderr, "goroutines are left:", err)
			code = 1
		}
	}
	os.Exit(code)
}
