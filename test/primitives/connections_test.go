package primitives

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestOpenKeepsToMaxActiveConns(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"pool_size=3&max_active_conns=3", "max_active_conns=3"} {
		srv, ctx := redistest.Start(t), t.Context()
		c, err := holdfast.Open("redis://"+srv.Addr()+"?client_name=limited&"+query,
			holdfast.WithCommandTimeout(redistest.Hang), holdfast.WithLease(redistest.Never))
		require.NoError(t, err)
		var calls errgroup.Group
		for i := range 300 {
			l := c.Lock(strconv.Itoa(i))
			calls.Go(func() error {
				return l.Do(ctx, func(ctx context.Context) error {
					_, err := l.IsLocked(ctx)
					return err
				})
			})
		}
		require.NoError(t, calls.Wait())
		list, err := srv.Client(t).ClientList(ctx).Result()
		require.NoError(t, err)
		require.Contains(t, []int{1, 2, 3}, strings.Count(list, "name=limited"), query)
		require.NoError(t, c.Close())
	}
}
