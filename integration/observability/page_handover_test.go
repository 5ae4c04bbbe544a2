//go:build verify

package observability

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The timing is close to the worst: the handover comes just after a snapshot of the waiter's client, and that client reports the
// hold just after a regular update of the page.
func TestNewHolderHasItsAgeAndLineWithinThreeSeconds(t *testing.T) {
	for view, c := range map[string]struct{ query, table string }{"overview": {"", "#locks"}, "lock": {"?lock=order:42", "#holds"}} {
		t.Run(view, func(t *testing.T) {
			server := redistest.Start(t).URL()
			former, next := clienttest.Open(t, server, holdfast.WithLabel("former")), clienttest.Open(t, server, holdfast.WithLabel("next"))
			first := lock(t, former, "order:42")
			b, url := openPage(t, clienttest.Open(t, server))
			b.open(url + c.query)
			b.await(`/former.*\ds.*_test.go:\d/.test(` + textOf(c.table) + `)`)
			for range 3 { // the first updates of a page may be quick
				awaitUpdate(b)
			}

			time.Sleep(300 * time.Millisecond)
			granted := make(chan error, 1)
			go func() {
				_, err := next.Lock("order:42").Lock(t.Context())
				granted <- err
			}()
			time.Sleep(2100 * time.Millisecond)
			require.NoError(t, first.Unlock(t.Context()))
			require.NoError(t, redistest.Receive(t, granted, "the handover"))
			grantedAt := time.Now()
			b.await(`/next.*\ds.*page_handover_test.go:\d/.test(` + textOf(c.table) + `)`)
			t.Log(time.Since(grantedAt))
			require.Less(t, time.Since(grantedAt), 3*time.Second)
		})
	}
}
