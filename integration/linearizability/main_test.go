// Package linearizability records concurrent calls over links that lose replies, and checks that the history is
// linearizable: some order of the calls, each taking effect at one instant between its start and its end, explains all
// results. It uses github.com/anishathalye/porcupine for the search.
//
// A call without a reply stays open: it may take effect at any later time, or never. An open acquisition is followed
// by an undo, which is also open. The models, and the tests that each can reject a history, are in package history. A
// busy result is always legal, because a free lock may report busy, for example during a local handoff. Granting a
// held lock never is.
package linearizability

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	redistest.Main(m, nil)
}
