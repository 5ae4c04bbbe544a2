package faultproxy

import (
	"bufio"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// inBubble runs f with a proxy in memory and the two ends of one connection. The test acts as the server.
func inBubble(t *testing.T, f func(t *testing.T, p *Proxy, client, server *raw)) {
	synctest.Test(t, func(t *testing.T) {
		client, front := net.Pipe()
		back, server := net.Pipe()
		defer client.Close()
		defer server.Close()
		p := InMemory(t, func(context.Context) (net.Conn, error) { return back, nil })
		p.Serve(front)
		f(t, p, &raw{t, client, bufio.NewReader(client)}, &raw{t, server, bufio.NewReader(server)})
	})
}

// answer reads a request for each of the replies, and then writes them all.
func (r *raw) answer(replies ...string) {
	r.t.Helper()
	for range replies {
		_, err := readValue(r.in)
		require.NoError(r.t, err)
	}
	for _, reply := range replies {
		r.write(reply)
	}
}

func (r *raw) write(value string) {
	r.t.Helper()
	_, err := io.WriteString(r.c, value+"\r\n")
	require.NoError(r.t, err)
}

// wantAfter is like want, and requires that reading takes exactly d.
func (r *raw) wantAfter(d time.Duration, values ...string) {
	r.t.Helper()
	start := time.Now()
	r.want(values...)
	require.Equal(r.t, d, time.Since(start))
}

func TestDelayMakesAReplyLate(t *testing.T) {
	inBubble(t, func(t *testing.T, p *Proxy, client, server *raw) {
		f := p.Add(Rule{Match: Cmd("incr"), Times: 1, Do: Delay(time.Second)})
		client.send("GET n", "INCR n", "INCR n")
		server.answer(":0", ":1", ":2")
		client.wantAfter(0, ":0~")
		client.wantAfter(time.Second, ":1~")
		client.wantAfter(0, ":2~")
		require.Equal(t, 1, f.Hits())
	})
}

func TestLatencyOverlapsAndKeepsOrder(t *testing.T) {
	inBubble(t, func(_ *testing.T, p *Proxy, client, server *raw) {
		p.SetLatency(time.Second, time.Second)
		client.send("INCR n", "INCR n")
		server.answer(":1", ":2")
		client.wantAfter(time.Second, ":1~", ":2~")

		server.write(">3\r\n+message\r\n+a\r\n+x")
		synctest.Wait()
		p.SetLatency(0, 0)
		client.send("INCR n")
		server.answer(":3")
		client.wantAfter(time.Second, ">3~+message~+a~+x~", ":3~")

		client.send("INCR n")
		server.answer(":4")
		client.wantAfter(0, ":4~")
	})
}

func TestLatencyIsWithinItsBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Proxy{}
		require.True(t, p.arrival().IsZero())
		const low, high = time.Hour, 2 * time.Hour
		p.SetLatency(low, high)
		least, most := high, low
		for range 1000 {
			d := time.Until(p.arrival())
			least, most = min(least, d), max(most, d)
		}
		require.GreaterOrEqual(t, least, low)
		require.LessOrEqual(t, most, high)
		require.Greater(t, most-least, 50*time.Minute)
	})
}
