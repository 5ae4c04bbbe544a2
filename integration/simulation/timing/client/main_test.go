package client

import (
	"context"
	"errors"
	"iter"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const name = "name"

var (
	// noPoll keeps a poll from making up for a missed message or timer.
	noPoll  = holdfast.WithPollFallback(redistest.Never)
	errDone = errors.New("done")
)

func TestMain(m *testing.M) { bubble.Main(m) }

// sight is one result of a Watch.
type sight[T any] struct {
	state T
	err   error
}

// watch runs a Watch until the test ends, and returns a function that blocks for its next result.
func watch[T any](s *bubble.Scene, states iter.Seq2[T, error]) func() (T, error) {
	sights := make(chan sight[T], 100)
	go func() {
		for state, err := range states {
			sights <- sight[T]{state, err}
		}
	}()
	return func() (T, error) {
		s.Helper()
		next := redistest.Receive(s, sights, "Watch yields")
		return next.state, next.err
	}
}

func nothing(context.Context) error { return nil }
