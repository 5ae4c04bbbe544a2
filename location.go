package holdfast

import (
	"context"
	"strings"

	"github.com/holdfast-go/holdfast/inspect"
)

// Location describes the server and the key prefix that a client uses. It contains no credentials.
type Location struct {
	// Server is a human-readable description of the server, such as "redis:6379, database 2" or "cluster a:6379, b:6379".
	Server string
	// Prefix is what the client puts before each name; see [WithPrefix].
	Prefix string
	// Mapped reports that a name mapper does more than add a prefix. Prefix is then empty.
	Mapped bool
}

// Location returns the server and the prefix that the client was configured with. It doesn't contact Redis.
func (c *Client) Location() Location {
	l := Location{Server: c.server}
	key, err := c.services.ReportsKey()
	if prefix, ok := strings.CutSuffix(key, inspect.ReportsName); ok && err == nil {
		l.Prefix = prefix
	} else {
		l.Mapped = true
	}
	return l
}

// ReportedPrefixes returns the prefixes of all clients that currently report slow waits or long holds, in sorted order.
// Use it when a lock is unexpectedly free: its holder may use a different prefix. ReportedPrefixes blocks while it
// scans all keys.
//
// After an error it also returns what it has found so far. The errors are [ErrUnavailable], [ErrDenied], [ErrClosed],
// and the context's error.
func (c *Client) ReportedPrefixes(ctx context.Context) ([]string, error) {
	return inspect.ReportedPrefixes(ctx, c.services)
}
