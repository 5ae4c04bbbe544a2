package holdfasttest

import (
	"bytes"
	"context"
	"crypto/fips140"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// inBubble reports whether the caller runs in a testing/synctest bubble, whose clock has no monotonic reading.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0) // == compares the monotonic reading too
}

// bubbleGrace is how much fake time the goroutines of a closed go-redis client need to exit.
const bubbleGrace = 2 * time.Second

// bubbleServers counts the servers that were started in bubbles.
var bubbleServers atomic.Uint32

// newBubbleAddr returns a loopback address that no other server has, because multi locks and quorums tell servers apart
// by their addresses. It is never dialed.
func newBubbleAddr() string {
	n := bubbleServers.Add(1)
	return fmt.Sprintf("127.%d.%d.%d:0", n>>16&0xff, n>>8&0xff, n&0xff)
}

// newBubbleClient returns a go-redis client whose connections are in memory. A goroutine that reads from a socket
// would keep the bubble's clock from advancing.
func (s *Server) newBubbleClient() *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr:                     s.bubbleAddr,
		Dialer:                   s.dial,
		DialerRetries:            1,
		ContextTimeoutEnabled:    true,
		PoolSize:                 1000, // waiting for a connection would use a timer that bubbles share
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}

func (s *Server) dial(context.Context, string, string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != up {
		return nil, &net.OpError{Op: "dial", Net: "memory", Err: syscall.ECONNREFUSED}
	}
	var server net.Conn
	var err error
	fips140.WithoutEnforcement(func() { server, err = s.mini.Dial() }) // see serve
	if err != nil {
		return nil, err
	}
	client, middle := net.Pipe()
	go relay(server, middle)
	go relay(middle, server)
	return client, nil
}

// relay copies from src to dst through a buffer, and closes both when one fails. Without the buffer, a client that
// writes a pipeline and the server that replies to its first command would block each other.
func relay(dst, src net.Conn) {
	const maxChunks = 4096
	chunks := make(chan []byte, maxChunks)
	go func() {
		defer close(chunks)
		for buf := make([]byte, 4096); ; {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			chunks <- bytes.Clone(buf[:n])
		}
	}()
	for chunk := range chunks {
		if _, err := dst.Write(chunk); err != nil {
			_ = src.Close() // closing a pipe never fails; this ends the loop
		}
	}
	_ = dst.Close()
}
