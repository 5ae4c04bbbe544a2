//go:build verify

package incidents

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type relayDelays struct {
	accept time.Duration // before a connection is passed on
	reply  time.Duration // of all data from the server
}

// slowRelay returns the address of a relay to addr. Unlike faultproxy, it passes TLS on.
func slowRelay(t *testing.T, addr string, delays relayDelays) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var relays sync.WaitGroup
	t.Cleanup(func() {
		assert.NoError(t, listener.Close())
		relays.Wait()
	})
	relays.Go(func() {
		for front, err := listener.Accept(); err == nil; front, err = listener.Accept() {
			relays.Go(func() {
				time.Sleep(delays.accept)
				if back, err := net.Dial("tcp", addr); assert.NoError(t, err) {
					relays.Go(func() { copyLate(back, front, 0) })
					copyLate(front, back, delays.reply)
				}
			})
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
