package core

import (
	"log/slog"
	"runtime"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// unclosedLimit is the number of unclosed clients that suggests a client for each call.
const unclosedLimit = 100

// unclosedClients counts the clients of this process that were garbage collected without Close.
var unclosedClients atomic.Int64

// WatchForClose counts client as unclosed if it is garbage collected before the result is stopped. log is the logger of
// WithLogger, or nil. An unclosed client is left running, because its locks may still be in use.
func WatchForClose[Client any](client *Client, log *slog.Logger, site hold.CallSite) runtime.Cleanup {
	if log != nil && log.Handler() == slog.DiscardHandler { // the user has silenced this client
		return runtime.Cleanup{}
	}
	return runtime.AddCleanup(client, countUnclosed, site)
}

// countUnclosed gets nothing of the client but its call site, and logs to slog.Default. The client's logger or observer may
// lead back to the client and keep it reachable, or belong to a test that has ended.
func countUnclosed(site hold.CallSite) {
	if unclosedClients.Add(1) != unclosedLimit {
		return
	}
	s := &Services{Log: slog.Default()}
	s.QueueLogs() // so that the handler can't block other cleanups
	s.Log.Warn("holdfast: many clients were dropped without Close: keep each client and close it; one per process is usually enough",
		"clients", unclosedLimit, "created", site)
}
