package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
)

// lookUp returns the state of a name. If isKey is set, name is a key of the rate limit middleware, and lookUp returns
// the key's counts, or an error if it has no count. It never prints the key, which may be a secret.
func (p *program) lookUp(s *session, name string, isKey bool) ([]holdfast.Info, error) {
	if !isKey {
		info, err := p.inspect(s, name)
		return []holdfast.Info{info}, err
	}
	found, err := findRateLimits(s.ctx, s.client, name)
	if err == nil && len(found) == 0 {
		err = exitError{exitFailed, errors.New("nothing is counted for this key: its limits have reset, or its spelling or the prefix differs")}
	}
	return found, err
}

// findRateLimits scans for the counts of a key under every policy and prefix. The names of the counts end with the
// key's digest.
func findRateLimits(ctx context.Context, c *holdfast.Client, key string) (found []holdfast.Info, err error) {
	name := holdfasthttp.RateLimitConfig{}.QuotaName(key)
	for info, err := range c.Locks(ctx, "*ratelimit:*"+name[strings.LastIndexByte(name, ':'):]) {
		if err != nil {
			return nil, err
		}
		found = append(found, info)
	}
	return found, nil
}

// requireOnePrefix returns an error if the counts of a key belong to services with different prefixes.
func requireOnePrefix(found []holdfast.Info) error {
	var prefixes []string
	for _, info := range found {
		prefix, _, _ := strings.Cut(info.Key, "ratelimit:")
		prefixes = append(prefixes, prefix)
	}
	slices.Sort(prefixes)
	if prefixes = slices.Compact(prefixes); len(prefixes) > 1 {
		return usage("the key is counted under the prefixes %q; nothing was changed. Pass --prefix, or a name that inspect --key shows", prefixes)
	}
	return nil
}

// suggestKey suggests --key if an absent name is a key of the rate limit middleware. It prints nothing if the search
// fails.
func (p *program) suggestKey(s *session, name string) {
	ctx, cancel := context.WithTimeout(s.ctx, prefixSearchTime)
	defer cancel()
	if found, err := findRateLimits(ctx, s.client, name); err == nil && len(found) > 0 {
		p.warnf("this is a key of the rate limit middleware; to see what it has used, add --key")
	}
}
