package wait

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

func TestSingleAttemptDoesNotTakeOverATicket(t *testing.T) {
	inBubble(t, FirstFit, func(t *testing.T, s *stock) {
		s.status, s.unconfirmed = "1,0,0,0", true
		ctx, cancel := context.WithCancel(t.Context())
		s.wants(ctx, 1)
		settle()

		proceed := make(chan struct{}) // delays the leave until the next call has joined
		s.Submit(numbered.Batch{
			Build:     func(int) []numbered.Operation { <-proceed; return nil },
			OnReplies: func([]numbered.Reply) {},
		})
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
