package holdfastui

import (
	"errors"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// showsOutage reports whether Redis, or one of its nodes, was unavailable for a part of the page.
func (p page) showsOutage() bool {
	return len(p.Missing.nodes) > 0 || errors.Is(p.Err, holdfast.ErrUnavailable) || errors.Is(p.Missing.Err, holdfast.ErrUnavailable)
}

// discardSearches makes the next update search again. Redis may return from an outage with other data.
func (h *handler) discardSearches() {
	h.scans.discard()
	h.jobs.discard()
	h.lists.discard()
	h.prefixes.discard()
}

// discardAfterRestart calls discardSearches if the client has found a restart since the last call. A quick restart fails no update.
func (h *handler) discardAfterRestart() {
	if n := core.ServicesOf(h.client).Renewer.Restarts(); h.restarts.Swap(n) != n {
		h.discardSearches()
	}
}

// askAboutRestart asks the servers in the background whether they have restarted. By itself, a client asks only while it holds
// something. On a cluster, it asks the nodes of the keys that l has read.
func (h *handler) askAboutRestart(l *list) {
	runner := core.ServicesOf(h.client).Runner
	if !runner.IsCluster {
		runner.AskAboutRestart("")
		return
	}
	isAsked := make(map[script.Server]bool)
	for _, info := range l.locks {
		if server := runner.Server(info.Key); !isAsked[server] {
			isAsked[server] = true
			runner.AskAboutRestart(info.Key)
		}
	}
}
