// Package runner runs single scripts on a real server. Only tests import it.
package runner

import (
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// New returns a runner for Once and Batch whose attempts time out only if they hang.
func New(rdb redis.UniversalClient) *script.Runner {
	return transport.New(rdb, transport.Config{Timeouts: timeouts.Set{Overdue: redistest.Hang}, Tasks: task.NewGroup()}).Runner()
}
