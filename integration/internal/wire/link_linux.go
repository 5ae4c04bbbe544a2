package wire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Link is a network link between the tests and the server. The server has a separate address on each, so links break
// independently.
type Link struct {
	net *Net
	id  int64
}

// lastLink is the ID of the latest link of any Net.
var lastLink atomic.Int64

// Link adds a link to the server.
func (n *Net) Link() (*Link, error) {
	l := &Link{net: n, id: lastLink.Add(1)}
	if l.id > 0xffff {
		return nil, errors.New("wire: no addresses are left")
	}
	if err := run("",
		fmt.Sprintf("link add %s address %s type veth peer name %s address %s netns %d",
			l.dev(here), l.hardware(here), l.dev(there), l.hardware(there), n.cmd.Process.Pid),
		fmt.Sprintf("addr add %s/30 dev %s", l.ip(here), l.dev(here)),
		fmt.Sprintf("link set %s up", l.dev(here)),
	); err != nil {
		return nil, err
	}
	n.mu.Lock()
	n.links = append(n.links, l)
	n.mu.Unlock()
	if err := run(n.there(),
		fmt.Sprintf("addr add %s/30 dev %s", l.ip(there), l.dev(there)),
		fmt.Sprintf("link set %s up", l.dev(there)),
	); err != nil {
		return nil, err
	}
	return l, l.Mend()
}

// end is one end of a link.
type end int

const (
	here  end = 1 // the tests'
	there end = 2 // the server's
)

func (l *Link) dev(e end) string { return fmt.Sprintf("%c%d", "?ct"[e], l.id) }

func (l *Link) ip(e end) string { return fmt.Sprintf("10.%d.%d.%d", 100+l.id>>8, l.id&0xff, e) }

func (l *Link) hardware(e end) string {
	return fmt.Sprintf("02:00:%02x:%02x:%02x:%02x", l.id>>8, l.id&0xff, 0, e)
}

// nobody is a hardware address that no end has.
const nobody = "02:00:ff:ff:ff:ff"

// Addr is the server's host:port on this link.
func (l *Link) Addr() string { return net.JoinHostPort(l.ip(there), port) }

// LoseAnswers drops all packets from the server. Commands on established connections still arrive and run.
func (l *Link) LoseAnswers() error { return l.aim(there, nobody) }

// Break drops all packets in both directions.
func (l *Link) Break() error { return errors.Join(l.aim(here, nobody), l.aim(there, nobody)) }

// Mend lets packets through again. The kernel decides when to retransmit lost ones; see Unsent.
func (l *Link) Mend() error {
	return errors.Join(l.aim(here, l.hardware(there)), l.aim(there, l.hardware(here)))
}

// aim makes one end send its packets to a hardware address.
func (l *Link) aim(from end, address string) error {
	where := ""
	if from == there {
		where = l.net.there()
	}
	return run(where, fmt.Sprintf("neigh replace %s lladdr %s dev %s nud permanent", l.ip(here+there-from), address, l.dev(from)))
}

// Unsent returns the number of connections with data still to reach the server, including those that the client has
// closed. Delayed commands may arrive until it is zero. The result may be slightly stale.
func (l *Link) Unsent() (int, error) {
	waiting, err := l.net.conns.read()
	return waiting[l.ip(there)], err
}

// connections caches the kernel's connection table, which can be long and is read once for all links.
type connections struct {
	mu      sync.Mutex
	asked   time.Time
	waiting map[string]int // server's address -> connections with something to be sent
}

// fresh is the maximum age of the cache.
const fresh = 200 * time.Millisecond

func (c *connections) read() (map[string]int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.asked) < fresh {
		return c.waiting, nil
	}
	f, err := os.Open("/proc/self/net/tcp")
	if err != nil {
		return nil, fmt.Errorf("wire: %w", err)
	}
	defer f.Close()
	waiting, err := unsent(f)
	if err != nil {
		return nil, err
	}
	c.asked, c.waiting = time.Now(), waiting
	return waiting, nil
}

// unsent reads the kernel's table. Its columns are the index, local address, remote address, state, and the sizes of
// the send and receive queues. Numbers are hexadecimal, and addresses are in host byte order.
func unsent(table io.Reader) (map[string]int, error) {
	const opening = "02" // SYN_SENT
	waiting := map[string]int{}
	lines := bufio.NewScanner(table)
	lines.Scan() // the titles
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) < 5 {
			return nil, fmt.Errorf("wire: not a connection: %q", lines.Text())
		}
		if f[3] == opening || strings.HasPrefix(f[4], "00000000:") {
			continue
		}
		ip, err := strconv.ParseUint(strings.Split(f[2], ":")[0], 16, 32)
		if err != nil {
			return nil, fmt.Errorf("wire: %q: %w", lines.Text(), err)
		}
		server := make(net.IP, net.IPv4len)
		binary.NativeEndian.PutUint32(server, uint32(ip))
		waiting[server.String()]++
	}
	return waiting, lines.Err()
}
