package holdfasttest

import (
	"crypto/fips140"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// New starts a server and returns a client for it. Both are closed when the test ends, so the test
// needn't release its locks. An invalid option fails the test immediately.
func New(t testing.TB, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return NewServer(t).Client(opts...)
}

// Server is an in-memory Redis. Its methods may be called from any goroutine, except for [Server.Client].
type Server struct {
	tb   testing.TB // nil if the server was created by Start
	mini *miniredis.Miniredis
	addr string // remains available after Close; empty in a bubble
	rdb  *redis.Client

	bubbleAddr string // see newBubbleAddr

	clock *clock

	mu      sync.Mutex
	state   state
	clients []*holdfast.Client
	rdbs    []*redis.Client // those that the clients don't close themselves
}

// state is the state of a Server.
type state int

const (
	up state = iota
	down
	closed
)

// NewServer starts a server that is closed when the test ends.
func NewServer(t testing.TB) *Server {
	t.Helper()
	s, err := Start()
	if err != nil {
		t.Fatal(err)
	}
	s.tb = t
	t.Cleanup(s.Close)
	return s
}

// Start is like [NewServer] for code without a testing.TB, such as TestMain and examples.
// The caller must close the server. Start fails only if it can't listen on 127.0.0.1.
func Start() (*Server, error) {
	s := &Server{mini: miniredis.NewMiniRedis()}
	s.clock = newClock(s.mini)
	if err := s.serve(!inBubble()); err != nil {
		return nil, fmt.Errorf("holdfasttest: start the server: %w", err)
	}
	s.addr = s.mini.Addr()
	if s.hasSocket() {
		s.rdb = redis.NewClient(&redis.Options{Addr: s.addr})
	} else {
		s.bubbleAddr = newBubbleAddr()
		s.rdb = s.newBubbleClient()
	}
	s.rdbs = append(s.rdbs, s.rdb)
	return s, nil
}

func (s *Server) hasSocket() bool { return s.addr != "" }

// serve starts or restarts miniredis.
func (s *Server) serve(withSocket bool) (err error) {
	s.mini.SetError("LOADING the server is starting") // until the hook below replaces it
	if withSocket {
		// miniredis names scripts by their SHA-1. The goroutines that it starts inherit the exemption.
		fips140.WithoutEnforcement(func() { err = s.mini.Start() })
	} else if conn, dialErr := s.mini.Dial(); dialErr == nil { // the first connection starts it
		err = conn.Close()
	} else {
		err = dialErr
	}
	if err != nil {
		return err
	}
	srv := s.mini.Server()
	srv.SetPreHook(func(peer *server.Peer, cmd string, args ...string) bool { return s.clock.handle(srv, peer, cmd, args) })
	return nil
}

// Close closes the clients created by [Server.Client], and then the server. A test needs to call it
// only to stop the server early. Further calls do nothing.
func (s *Server) Close() {
	s.mu.Lock()
	clients, rdbs, wasClosed := s.clients, s.rdbs, s.state == closed
	s.clients, s.rdbs, s.state = nil, nil, closed
	s.mu.Unlock()
	if wasClosed {
		return
	}
	for _, c := range clients {
		if err := c.Close(); err != nil && s.tb != nil {
			s.tb.Errorf("holdfasttest: close the client: %v", err)
		}
	}
	for _, rdb := range rdbs {
		_ = rdb.Close() // its connections close with the server anyway
	}
	s.mini.Close()
	if !s.hasSocket() {
		time.Sleep(bubbleGrace)
	}
}

// Client returns a new client with its own connections and owners, so it behaves like another process.
// It is closed with the server.
//
// An invalid option or a closed server fails the test, so call Client from the test's goroutine.
// If the server was created by [Start], Client panics instead.
func (s *Server) Client(opts ...holdfast.Option) *holdfast.Client {
	if s.tb != nil {
		s.tb.Helper()
	}
	c, err := s.open(opts)
	switch {
	case err == nil:
		return c
	case s.tb == nil:
		panic(err)
	}
	s.tb.Fatal(err)
	return nil
}

func (s *Server) open(opts []holdfast.Option) (*holdfast.Client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == closed {
		return nil, errors.New("holdfasttest: cannot create a client: the server is closed")
	}
	c, err := s.connectLocked(opts)
	if err != nil {
		return nil, fmt.Errorf("holdfasttest: %w", err)
	}
	s.clients = append(s.clients, c)
	return c, nil
}

func (s *Server) connectLocked(opts []holdfast.Option) (*holdfast.Client, error) {
	opts = slices.Insert(slices.Clip(opts), 0, holdfast.WithPubSubIdleTimeout(time.Millisecond)) // see LeakOptions
	if s.hasSocket() {
		return holdfast.Open(s.URL(), opts...)
	}
	rdb := s.newBubbleClient()
	s.rdbs = append(s.rdbs, rdb)
	return holdfast.New(rdb, opts...)
}

// Addr returns the server's host:port. In a testing/synctest bubble the server has none, and Addr returns "".
func (s *Server) Addr() string { return s.addr }

// URL returns the server's address in the form that [holdfast.Open] accepts. In a testing/synctest bubble it returns "",
// which Open rejects: use [Server.Client] and [Server.Redis] there.
func (s *Server) URL() string {
	if !s.hasSocket() {
		return ""
	}
	return "redis://" + s.addr + "/0"
}

// Redis returns a go-redis client for reading or modifying keys directly. For example, deleting
// a lock's key makes its holder lose the lock. The client is closed with the server.
func (s *Server) Redis() *redis.Client { return s.rdb }

// FastForward advances the server's clock by d. Leases with less time remaining expire, and the waiters for locks,
// semaphores and latches retry immediately. The waiters for a spin lock, a rate limiter or a quota notice only at their
// next poll. FastForward does nothing if d is not positive.
//
// Holders are not notified, just as when a real server's clock jumps. A hold notices within a third of
// [holdfast.WithLease]. A permit with a fixed lease notices when that lease expires in real time.
// To see a lease expire on both sides, run the test in a testing/synctest bubble and sleep.
func (s *Server) FastForward(d time.Duration) {
	if d <= 0 {
		return
	}
	s.clock.advance(d)
	for _, channel := range s.mini.PubSubChannels("redisson_*") { // a message only makes waiters retry
		s.mini.Publish(channel, "0")
	}
}

// Down simulates an outage until [Server.Up] is called. It closes all connections and refuses new ones,
// but keeps the data. As in a real outage, calls that block, such as Lock, keep retrying, and other
// calls fail with holdfast.ErrUnavailable.
func (s *Server) Down() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == up {
		s.state = down
		s.mini.Close()
	}
}

// Up restarts the server after [Server.Down]. It returns an error if the server is running.
func (s *Server) Up() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == up {
		return errors.New("holdfasttest: restart the server: it is running; call Down first")
	}
	if err := s.serve(s.hasSocket()); err != nil {
		return fmt.Errorf("holdfasttest: restart the server: %w", err)
	}
	s.state = up
	return nil
}
