package core

import (
	"log/slog"
	"runtime"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/repeat"
)

// unclosedLimit is the number of unclosed clients that suggests a client for each call.
const unclosedLimit = 100

// unclosedClients counts the clients of this process that were garbage collected without Close.
var unclosedClients atomic.Int64

// WatchForClose counts client as unclosed if it is garbage collected before the result is stopped. log is the logger of
// WithLogger, or nil. An unclosed client is left running, because its locks may still be in use.
func WatchForClose[Client any](client *Client, log *slog.Logger, site hold.CallSite) runtime.Cleanup {
	if log != nil && log.Handler() == slog.DiscardHandler { // it would swallow the only warning
		return runtime.Cleanup{}
	}
	return runtime.AddCleanup(client, unclosedClient.count, unclosedClient{log, site})
}

// unclosedClient has no reference to the client's Services. Their observer may lead to the client, and keep it reachable.
// A logger that leads to its client does that too, so such a client is never counted.
type unclosedClient struct {
	log  *slog.Logger
	site hold.CallSite
}

func (c unclosedClient) count() {
	if unclosedClients.Add(1) != unclosedLimit {
		return
	}
	s := &Services{Log: c.log}
	s.QueueLogs()
	s.Log.WarnContext(repeat.Admitted(), "holdfast: many clients were dropped without Close: keep each client and close it; one per process is usually enough",
		"clients", unclosedLimit, "created", c.site)
}
