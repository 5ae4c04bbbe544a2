package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/integration/redisson"
)

// startRedisson compiles and starts the Java peer, and warms it up with a short schedule of every mix for a topology.
// The working directory must be the root of the repository.
func startRedisson(ctx context.Context, d *deployment, on topology) (*redisson.JVM, error) {
	compile := exec.CommandContext(ctx, "scripts/redisson.sh", redisson.Newest)
	compile.Stderr = os.Stderr
	home, err := compile.Output()
	if err != nil {
		return nil, fmt.Errorf("compile the Java peer: %w", err)
	}
	jvm, err := redisson.Launch(strings.TrimSpace(string(home)), redisson.Config{Version: redisson.Newest, Addrs: []string{d.relays[0].addr()}, Replica: d.replica})
	if err != nil {
		return nil, err
	}
	for i, m := range mixes {
		if m.topology != on {
			continue
		}
		j := replayJob{Mix: i, Player: redissonPlayer, Window: time.Second}
		if _, err := j.play(ctx, jvm); err != nil {
			jvm.Kill()
			return nil, fmt.Errorf("warm up %s: %w", j.id(), err)
		}
	}
	return jvm, nil
}
