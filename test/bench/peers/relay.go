package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const relayBuffer = 16 << 10

// relay makes a server distant, and optionally slow. Unlike faultproxy it has a precise timer, and parses nothing
// unless the server is to be slow.
type relay struct {
	listener          net.Listener
	server            string
	scriptTime        time.Duration
	commands, replies *delayLine
	tasks             *errgroup.Group
	stop              context.CancelFunc

	mu             sync.Mutex
	open, mostOpen int // client connections
}

// startRelay delays everything that server sends by delay. If scriptTime isn't zero, the commands of all
// connections form one queue, in which each script or SET takes that long.
func startRelay(ctx context.Context, server string, delay, scriptTime time.Duration) (*relay, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := &relay{listener: listener, server: server, scriptTime: scriptTime, commands: newDelayLine(0), replies: newDelayLine(delay)}
	ctx, r.stop = context.WithCancel(ctx)
	r.tasks, ctx = errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() { listener.Close() })
	r.tasks.Go(func() error { return r.commands.run(ctx) })
	r.tasks.Go(func() error { return r.replies.run(ctx) })
	r.tasks.Go(func() error {
		for {
			client, err := listener.Accept()
			if err != nil {
				return cmp.Or(ctx.Err(), err)
			}
			r.tasks.Go(func() error { return r.serve(ctx, client) })
		}
	})
	return r, nil
}

func (r *relay) addr() string { return r.listener.Addr().String() }

func (r *relay) port() string { return strings.TrimPrefix(r.addr(), "127.0.0.1:") }

// Close closes all connections, and returns the error that ended the relay early, if any.
func (r *relay) Close() error {
	r.stop()
	if err := r.tasks.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("relay: %w", err)
	}
	return nil
}

func (r *relay) countOpen(change int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open += change
	r.mostOpen = max(r.mostOpen, r.open)
}

// serve relays one connection until either side closes it.
func (r *relay) serve(ctx context.Context, client net.Conn) error {
	r.countOpen(1)
	defer r.countOpen(-1)
	context.AfterFunc(ctx, func() { client.Close() })
	server, err := new(net.Dialer).DialContext(ctx, "tcp", r.server)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { server.Close() })
	r.tasks.Go(func() error {
		readChunks(server, func(data []byte) { r.replies.send(ctx, packet{to: client, data: bytes.Clone(data)}) })
		r.replies.send(ctx, packet{to: client})
		return nil
	})
	defer r.commands.send(ctx, packet{to: server})
	if r.scriptTime > 0 {
		return r.queueCommands(ctx, client, server)
	}
	readChunks(client, func(data []byte) {
		if _, err := server.Write(data); err != nil {
			server.Close() // the server has disconnected
		}
	})
	return nil
}

// readChunks calls use with whatever arrives, until the connection ends.
func readChunks(conn net.Conn, use func([]byte)) {
	buffer := make([]byte, relayBuffer)
	for {
		n, err := conn.Read(buffer)
		if err != nil {
			return
		}
		use(buffer[:n])
	}
}

// queueCommands adds the client's commands to the slow server's queue, until the connection ends.
func (r *relay) queueCommands(ctx context.Context, client io.Reader, server net.Conn) error {
	in := bufio.NewReaderSize(client, relayBuffer)
	for {
		name, raw, err := readCommand(in)
		if errors.Is(err, errNotACommand) {
			return err
		} else if err != nil {
			return nil // the client has disconnected
		}
		p := packet{to: server, data: raw}
		if slices.Contains([]string{"eval", "evalsha", "eval_ro", "evalsha_ro", "set"}, name) {
			p.cost = r.scriptTime
		}
		r.commands.send(ctx, p)
	}
}

var errNotACommand = errors.New("a command must be a RESP array of bulk strings")

// readCommand returns the next command's name, in lower case, and its bytes.
func readCommand(in *bufio.Reader) (name string, raw []byte, err error) {
	readLength := func(kind byte) (int, error) {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return 0, err
		}
		raw = append(raw, line...)
		n, err := strconv.Atoi(string(bytes.TrimSpace(line[1:])))
		if line[0] != kind || err != nil || n < 0 {
			return 0, fmt.Errorf("read %q: %w", line, errNotACommand)
		}
		return n, nil
	}
	words, err := readLength('*')
	if err != nil {
		return "", nil, err
	}
	for i := range words {
		n, err := readLength('$')
		if err != nil {
			return "", nil, err
		}
		at := len(raw)
		raw = append(raw, make([]byte, n+len("\r\n"))...)
		if _, err := io.ReadFull(in, raw[at:]); err != nil {
			return "", nil, err
		}
		if i == 0 {
			name = strings.ToLower(string(raw[at : at+n]))
		}
	}
	return name, raw, nil
}
