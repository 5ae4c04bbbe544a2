package wire

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// These faults hit the clients on 127.0.0.1 of a server on 127.0.0.1. They spare connections from other addresses, such as
// those of replicas that have a source address. Each returns a function that ends it.

// DropConnections drops all packets of the connections that are open, as a NAT does that has forgotten them. New connections work.
func DropConnections(port int) (mend func() error, err error) {
	clients, err := clientPorts(port)
	if err != nil {
		return nil, err
	}
	var rules []string
	for _, client := range clients {
		rules = append(rules,
			fmt.Sprintf("pref 10 from 127.0.0.1 ipproto tcp sport %d dport %d blackhole", client, port),
			fmt.Sprintf("pref 10 to 127.0.0.1 ipproto tcp sport %d dport %d blackhole", port, client))
	}
	return addRules(rules)
}

// HangDials drops the server's packets on new connections, so that no dial succeeds. Open connections work.
func HangDials(port int) (mend func() error, err error) {
	spare := func(clients []int) (rules []string) {
		for _, client := range clients {
			rules = append(rules, fmt.Sprintf("pref 5 to 127.0.0.1 ipproto tcp sport %d dport %d lookup local", port, client))
		}
		return rules
	}
	open, err := clientPorts(port)
	if err != nil {
		return nil, err
	}
	mendFirst, err := addRules(append(spare(open), fmt.Sprintf("pref 10 to 127.0.0.1 ipproto tcp sport %d blackhole", port)))
	if err != nil {
		return nil, err
	}
	// A connection that was opened meanwhile would be dead, which is another fault.
	late, err := clientPorts(port)
	if err != nil {
		return nil, errors.Join(err, mendFirst())
	}
	mendLate, err := addRules(spare(slices.DeleteFunc(late, func(client int) bool { return slices.Contains(open, client) })))
	return func() error { return errors.Join(mendFirst(), mendLate()) }, err
}

// addRules adds routing rules in order, and returns a function that deletes them.
func addRules(rules []string) (remove func() error, err error) {
	if err := prepareRouting(); err != nil {
		return nil, err
	}
	all := func(verb string) error {
		var lines []string
		for _, rule := range rules {
			lines = append(lines, "rule "+verb+" "+rule)
		}
		return run("", lines...)
	}
	return func() error { return all("del") }, all("add")
}

// clientPorts returns the local ports of the established connections from 127.0.0.1 to a port of that address. See unsent
// for the kernel's table.
func clientPorts(port int) (ports []int, err error) {
	table, err := os.Open("/proc/self/net/tcp")
	if err != nil {
		return nil, fmt.Errorf("wire: %w", err)
	}
	defer table.Close()
	const established = "01"
	seen := make(map[string]bool) // a line can repeat if the table changes meanwhile
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) < 4 || f[3] != established || seen[f[1]] {
			continue
		}
		host, local, _ := strings.Cut(f[1], ":")
		if f[2] != fmt.Sprintf("%s:%04X", host, port) {
			continue
		}
		client, err := strconv.ParseUint(local, 16, 16)
		if err != nil {
			return nil, fmt.Errorf("wire: %q: %w", lines.Text(), err)
		}
		ports, seen[f[1]] = append(ports, int(client)), true
	}
	return ports, lines.Err()
}
