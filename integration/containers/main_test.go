//go:build verify

package containers

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/testcontainers/testcontainers-go"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/integration/internal/scenario"
)

const imageEnv = "HOLDFAST_TEST_IMAGE"

var image = os.Getenv(imageEnv)

//go:noinline
func TestMain(m *testing.M) {
	scenario.Child()
	if image == "" {
		fmt.Fprintln(os.Stderr, "containers: "+imageEnv+" is not set: run scripts/containers.sh")
		os.Exit(1)
	}
	if err := local(); err != nil {
		fmt.Fprintln(os.Stderr, "containers:", err)
		os.Exit(1)
	}
	// The container engine's client keeps connections open that these tests don't own.
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("net/http.(*persistConn).readLoop"),
		goleak.IgnoreAnyFunction("net/http.(*persistConn).writeLoop"))
}

// local keeps all traffic on this machine: containers are reached at 127.0.0.1, and only the tests' own are started.
func local() error {
	for name, value := range map[string]string{
		"TESTCONTAINERS_RYUK_DISABLED": "true",      // its image would have to be pulled
		"TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1", // else a gateway's address is taken
	} {
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	provider, err := testcontainers.NewDockerProvider()
	if err != nil {
		return err
	}
	defer provider.Close()
	host, err := provider.DaemonHost(context.Background())
	if err != nil {
		return err
	}
	if host != "127.0.0.1" && host != "localhost" {
		return fmt.Errorf("the engine's containers are at %s, not on this machine: refused", host)
	}
	return nil
}
