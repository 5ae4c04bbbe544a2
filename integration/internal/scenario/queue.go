package scenario

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// QueueNotesNoRefusal checks that clients with channels never take each other for clients that can't publish. They would all poll.
func (p Place) QueueNotesNoRefusal(t *testing.T) {
	const header, refusal = "", "!" // fields of the tickets; see store.lua in package sched
	type holding func(ctx context.Context, c *holdfast.Client, name string, work func(context.Context) error) error
	rdb, observer := p.Redis(t), p.Connect(t)
	clients := []*holdfast.Client{p.Connect(t), p.Connect(t), p.Connect(t)}
	for kind, hold := range map[string]holding{
		"lock": func(ctx context.Context, c *holdfast.Client, name string, work func(context.Context) error) error {
			return c.Lock(name).Do(ctx, work)
		},
		"write": func(ctx context.Context, c *holdfast.Client, name string, work func(context.Context) error) error {
			return c.RWLock(name).Write().Do(ctx, work)
		},
		"permit": func(ctx context.Context, c *holdfast.Client, name string, work func(context.Context) error) error {
			return c.ExpirableSemaphore(name).WithDefault(1).Do(ctx, work)
		},
	} {
		name := t.Name() + kind
		entered, leave, returned := make(chan struct{}), make(chan struct{}), make(chan error, len(clients))
		for _, c := range clients {
			go func() {
				returned <- hold(t.Context(), c, name, func(context.Context) error {
					entered <- struct{}{}
					<-leave
					return nil
				})
			}()
		}
		for waiting := range slices.Backward(clients) {
			redistest.Receive(t, entered, kind+" is granted")
			if waiting > 0 {
				redistest.Eventually(t, func() bool {
					info, err := observer.Inspect(t.Context(), name)
					return err == nil && info.QueuedClients == waiting
				}, "%s: %d clients wait", kind, waiting)
				tickets, err := rdb.HGetAll(t.Context(), sched.QueueKey(name)+":tickets").Result()
				require.NoError(t, err)
				require.Contains(t, tickets, header, kind)
				require.NotContains(t, tickets, refusal, kind)
			}
			leave <- struct{}{}
			require.NoError(t, redistest.Receive(t, returned, kind+" is released"))
		}
	}
}
