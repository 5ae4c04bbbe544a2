package simulation

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

//go:noinline
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // thousands of small worlds: half the time went into collecting them
	redis.SetLogger(silent{})
	slog.SetDefault(slog.New(slog.DiscardHandler))
	lock.EnableInvariantChecks()
	// A panic, on whatever goroutine, then names the history that it is from.
	if err := os.Setenv("GODEBUG", os.Getenv("GODEBUG")+",tracebacklabels=1"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// silent takes go-redis' words on connections that fail, which they shall.
type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}
