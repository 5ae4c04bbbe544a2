package faultproxy

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	bufferSize  = 16 << 10
	dialTimeout = 10 * time.Second
)

// request is a request that waits to be forwarded to the server.
type request struct {
	raw   []byte
	cmd   []string // if empty, the server sends no reply
	fault *Fault
}

// reply is a reply that waits to be delivered to the client.
type reply struct {
	raw   []byte
	due   time.Time       // earliest delivery; zero means immediately
	until <-chan struct{} // if not nil, deliver only after it is closed
	close bool            // close the connection instead of replying
}

// link is one client connection and the server connection that belongs to it.
type link struct {
	p      *Proxy
	client net.Conn

	ctx    context.Context // canceled by kill
	cancel context.CancelFunc

	clientGone  chan struct{} // closed by readRequests when the client stops sending
	backendGone chan struct{} // closed by readReplies when the server stops sending
	requests    *queue[request]
	replies     *queue[reply]
	held        atomic.Int64 // requests under HoldRequest that are not delivered yet

	// mu also makes it atomic to take a record from the matcher and queue its reply, so that a marker can't
	// overtake a reply.
	mu      sync.Mutex
	m       matcher
	silent  bool     // a reply was lost, so the client gets no more
	backend net.Conn // nil until dialed
}

func newLink(p *Proxy, client net.Conn) *link {
	l := &link{
		p:           p,
		client:      client,
		clientGone:  make(chan struct{}),
		backendGone: make(chan struct{}),
		requests:    newQueue[request](),
		replies:     newQueue[reply](),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// run serves the link until both sides have closed it or kill is called.
func (l *link) run() {
	defer l.kill()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(l.readRequests)
	wg.Go(l.writeClient)
	backend, err := l.dial()
	if err != nil {
		l.replies.end() // the client sees its connection closed
		return
	}
	wg.Go(func() { l.readReplies(backend) })
	l.writeBackend(backend)
}

// dial connects to the server once there is no black hole. If the client disconnected during the black hole,
// nothing is forwarded, because a real connection would never have been established.
func (l *link) dial() (net.Conn, error) {
	waited, ok := l.p.hole.pass(l.ctx.Done())
	if !ok {
		return nil, l.ctx.Err()
	}
	if waited && isClosed(l.clientGone) {
		return nil, net.ErrClosed
	}
	backend, err := l.p.dial(l.ctx)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		backend.Close()
		return nil, l.ctx.Err()
	}
	l.backend = backend
	return backend, nil
}

// kill closes both sockets immediately and unblocks the link's goroutines.
func (l *link) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel()
	l.client.Close()
	if l.backend != nil {
		l.backend.Close()
	}
}

// cut closes both sides of the connection, except that a held request still reaches the server. The client's side
// is closed when cut returns.
func (l *link) cut() {
	l.client.Close()
	if l.held.Load() == 0 {
		l.kill()
	}
	<-l.clientGone
}

// readRequests reads the client's requests and selects the fault for each.
func (l *link) readRequests() {
	defer close(l.clientGone)
	defer l.p.open.Add(-1)
	defer l.requests.end()
	in := bufio.NewReaderSize(l.client, bufferSize)
	for {
		raw, cmd, err := readRequest(in)
		if err != nil {
			l.broken("request", err)
			return
		}
		rq := request{raw: raw, cmd: cmd}
		if len(cmd) > 0 {
			rq.fault = l.p.rules.match(cmd)
		}
		if rq.fault.kindOf() == holdRequest {
			l.held.Add(1)
		}
		l.requests.push(rq)
	}
}

// writeBackend forwards requests in order. After the last one it closes the write side, which makes the server
// close the connection.
func (l *link) writeBackend(backend net.Conn) {
	defer l.requests.drop()
	out := bufio.NewWriterSize(backend, bufferSize)
	for {
		batch, ok := l.requests.take(l.backendGone)
		if !ok {
			break
		}
		for _, rq := range batch {
			if !l.forward(rq, out) {
				return
			}
		}
		if out.Flush() != nil {
			return
		}
	}
	if half, ok := backend.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails only if the connection is gone
	}
}

// forward writes one request and injects the request faults. It reports whether to continue.
func (l *link) forward(rq request, out *bufio.Writer) bool {
	switch k := rq.fault.kindOf(); k {
	case dropRequest, rejectRequest:
		rq.fault.hit()
		l.mark(rq)
		return true
	case closeBeforeForward:
		if out.Flush() != nil {
			return false
		}
		rq.fault.hit()
		l.mark(rq)
		// Keep the server's side open until the client's is closed, or the server might drop pending replies.
		wait(l.clientGone, l.backendGone)
		l.kill()
		return false
	case holdRequest:
		if out.Flush() != nil {
			return false
		}
		rq.fault.hit()
		defer l.held.Add(-1)
		if !wait(rq.fault.rule.Do.until, l.backendGone) {
			return false
		}
	}
	if _, ok := l.p.hole.pass(l.backendGone); !ok {
		return false
	}
	if len(rq.cmd) > 0 {
		l.mu.Lock()
		l.m.push(newRecord(rq.cmd, rq.fault))
		l.mu.Unlock()
	}
	if _, err := out.Write(rq.raw); err != nil {
		return false
	}
	// Flush a held request before it stops counting as held; see cut.
	return rq.fault.kindOf() != holdRequest || out.Flush() == nil
}

// mark queues a marker in place of a request that is not forwarded.
func (l *link) mark(rq request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := newRecord(rq.cmd, rq.fault)
	r.marker = true
	l.m.push(r)
	l.applyMarkersLocked()
}

// applyMarkersLocked applies the markers that have reached the head of the queue.
func (l *link) applyMarkersLocked() {
	for r := l.m.head(); r != nil && r.marker; r = l.m.head() {
		l.m.pop()
		switch r.fault.kindOf() {
		case closeBeforeForward:
			l.replies.push(reply{close: true})
		case rejectRequest:
			if !l.silent {
				l.replies.push(reply{raw: errorReply(r.fault.rule.Do.text), due: l.p.arrival()})
			}
		default:
			l.missing(r)
		}
	}
}

func errorReply(text string) []byte { return []byte("-" + text + "\r\n") }

// missing records that the client will not get the reply to r.
func (l *link) missing(r *record) {
	if !r.subscribes() && !l.m.subscribed() {
		l.silent = true
	}
}

// readReplies reads the server's replies and matches them to requests.
func (l *link) readReplies(backend net.Conn) {
	defer close(l.backendGone)
	defer l.replies.end()
	in := bufio.NewReaderSize(backend, bufferSize)
	for {
		v, err := readValue(in)
		if err != nil {
			l.broken("reply", err)
			return
		}
		l.queueReply(v)
	}
}

// queueReply queues a reply for the client and applies its fault.
func (l *link) queueReply(v value) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.applyMarkersLocked()
	out := reply{raw: v.raw, due: l.p.arrival()}
	r := l.m.reply(v)
	if r == nil {
		l.replies.push(out)
		return
	}

	k := r.fault.kindOf()
	if r.fault != nil && !k.onRequest() && !r.hit {
		r.hit = true // the confirmations of one SUBSCRIBE are one hit
		r.fault.hit()
	}
	switch k {
	case closeAfterForward:
		l.replies.push(reply{close: true})
		return
	case dropReply:
		l.missing(r)
		return
	case delayReply:
		if out.due.IsZero() {
			out.due = time.Now()
		}
		out.due = out.due.Add(r.fault.rule.Do.delay)
	case holdReply:
		out.until = r.fault.rule.Do.until
	case replaceReply:
		out.raw = []byte(r.fault.rule.Do.rewrite(string(v.raw)))
	}
	if !l.silent {
		l.replies.push(out)
	}
}

// writeClient delivers replies in order, each when it is due, and then closes the client's connection.
func (l *link) writeClient() {
	defer l.replies.drop()
	defer l.client.Close()
	out := bufio.NewWriterSize(l.client, bufferSize)
	for {
		batch, ok := l.replies.take(l.ctx.Done())
		if !ok {
			break
		}
		for _, r := range batch {
			if !l.deliver(r, out) {
				return
			}
		}
		if out.Flush() != nil {
			return
		}
	}
	l.p.hole.pass(l.ctx.Done()) // a black hole also delays the close
}

// deliver writes one reply when it is due and reports whether to continue.
func (l *link) deliver(r reply, out *bufio.Writer) bool {
	stop := l.ctx.Done()
	if r.until != nil {
		if out.Flush() != nil || !wait(r.until, stop) {
			return false
		}
	}
	if !r.due.IsZero() {
		if left := time.Until(r.due); left > 0 && (out.Flush() != nil || !sleep(left, stop)) {
			return false
		}
	}
	if _, ok := l.p.hole.pass(stop); !ok {
		return false
	}
	if r.close {
		_ = out.Flush() // the connection is closed in any case
		return false
	}
	_, err := out.Write(r.raw)
	return err == nil
}

// broken ends the link after a read error other than a closed connection.
func (l *link) broken(what string, err error) {
	if errors.Is(err, errProtocol) {
		l.p.report("%s on link from %s: %v", what, l.client.RemoteAddr(), err)
		l.kill()
	}
}

// wait returns true when until is closed, or false if stop is closed first.
func wait(until, stop <-chan struct{}) bool {
	select {
	case <-until:
		return true
	case <-stop:
		return false
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// sleep returns true after d, or false if stop is closed first.
func sleep(d time.Duration, stop <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}
