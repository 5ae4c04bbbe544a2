package wait

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// delay is an empty batch that holds up those behind it.
type delay struct {
	numbered.Batch
	proceed <-chan struct{}
}

func (d delay) Build([]numbered.Operation, int) []numbered.Operation {
	<-d.proceed
	return nil
}

func (delay) OnReplies([]numbered.Reply) {}

func TestSingleAttemptDoesNotTakeOverATicket(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.status, s.unconfirmed = "1,0,0,0", true
		ctx, cancel := context.WithCancel(t.Context())
		s.wants(ctx, 1)
		settle()

		proceed := make(chan struct{}) // delays the leave until the next call has joined
		s.Submit(delay{proceed: proceed})
		cancel()
		settle()
		try := s.request(1)
		try.Blocking = false
		s.enqueue(t.Context(), try)
		close(proceed)
		settle()
		require.Equal(t, []string{"wait", "leave"}, s.modes)
	})
}
