package redistest

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	probeEvery   = 5 * time.Millisecond
	probeTimeout = time.Second
)

// awaitReady blocks until process p responds at the address of o. A reply from another server on that port does not count; p is
// then about to exit.
func awaitReady(p *process, o *redis.Options, deadline time.Time) error {
	tick := time.NewTicker(probeEvery)
	defer tick.Stop()
	for {
		pid, err := probe(o)
		switch {
		case err == nil && pid == p.pid():
			return nil
		case err == nil:
			return errPortTaken
		case time.Now().After(deadline):
			return fmt.Errorf("timed out waiting for a reply: %w", err)
		}
		select {
		case <-p.exited:
			if p.portTaken() {
				return errPortTaken
			}
			return errExited
		case <-tick.C:
		}
	}
}

// probe pings a server and returns its process ID.
func probe(o *redis.Options) (pid int, err error) {
	id, err := readInfo(o, "process_id")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(id)
}

// readInfo pings a server and returns a field of its INFO. It uses a raw connection, because a go-redis pool that
// fails to connect keeps a dialing goroutine for up to a second after Close.
func readInfo(o *redis.Options, field string) (string, error) {
	conn, err := net.DialTimeout("tcp4", o.Addr, probeTimeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(probeTimeout)); err != nil {
		return "", err
	}

	if o.TLSConfig != nil {
		conn = tls.Client(conn, o.TLSConfig)
	}
	in := bufio.NewReader(conn)
	if o.Password != "" {
		if err := expectReply(conn, in, "+OK", "AUTH", o.Password); err != nil {
			return "", err
		}
	}
	if err := expectReply(conn, in, "+PONG", "PING"); err != nil {
		return "", err
	}
	if err := expectReply(conn, in, "$", "INFO", "server"); err != nil {
		return "", err
	}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return "", err
		}
		if value, ok := strings.CutPrefix(line, field+":"); ok {
			return strings.TrimSpace(value), nil
		}
	}
}

// expectReply sends one command and checks that the first line of the reply begins with want.
func expectReply(conn net.Conn, in *bufio.Reader, want string, cmd ...string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(cmd))
	for _, arg := range cmd {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	if _, err := conn.Write([]byte(b.String())); err != nil {
		return err
	}
	line, err := in.ReadString('\n')
	if err != nil {
		return err
	}
	if !strings.HasPrefix(line, want) {
		return errors.New(cmd[0] + " returned " + strings.TrimSpace(line))
	}
	return nil
}
