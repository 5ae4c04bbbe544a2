package lock

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/task"
)

func TestWaiterThatIsGrantedBeforeItBlocksClosesItsSubscription(t *testing.T) {
	sub := newConfirmedSubscription()
	w := &waiter{ticket: newTicket(), state: waiterDone, done: make(chan struct{})}
	w.ticket.sub = sub
	close(w.ticket.subCreated)
	close(w.done)
	_, err := (&entry{}).waitForGrant(t.Context(), w)
	require.NoError(t, err)
	require.True(t, task.IsClosed(sub.closed))
}
