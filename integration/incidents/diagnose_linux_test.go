//go:build verify

package incidents

import (
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// Such replies arrive within the stall timeout, but a new client's first calls fail.
func TestDiagnoseFailsIfEveryReplyIsOverdue(t *testing.T) {
	d := deploy(t, topology.Single, withTLS, 0)
	c, err := holdfast.Open("rediss://" + slowRelay(t, d.primary.Addr(), 2*time.Second) + "?tls_ca_file=" + d.caFile)
	require.NoError(t, err)
	defer func() { assert.NoError(t, c.Close()) }()
	checks, err := c.Diagnose(t.Context())
	require.NoError(t, err)
	failed := slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Status == holdfast.CheckFailed })
	require.NotEqual(t, -1, failed, checks)
	require.Contains(t, checks[failed].Detail, "unavailable after 1.5s")
	require.Contains(t, checks[failed].Advice, "WithCommandTimeout to at least 10s")
}

// slowRelay returns the address of a relay that delays all data from the server at addr.
func slowRelay(t *testing.T, addr string, delay time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		assert.NoError(t, listener.Close())
		running.Wait()
	})
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", addr)
			if !assert.NoError(t, err) {
				return
			}
			running.Go(func() { copyLate(server, client, 0) })
			running.Go(func() { copyLate(client, server, delay) })
		}
	})
	return listener.Addr().String()
}

// copyLate writes each read after a delay. When from ends, it closes to.
func copyLate(to io.WriteCloser, from io.Reader, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 100)
	go func() {
		defer close(chunks)
		for {
			data := make([]byte, 1<<14)
			n, err := from.Read(data)
			if err != nil {
				return
			}
			chunks <- chunk{data[:n], time.Now().Add(delay)}
		}
	}()
	defer to.Close()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // if it fails, the copy in the other direction ends and closes from
	}
}
