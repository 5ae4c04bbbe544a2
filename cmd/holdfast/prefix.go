package main

import (
	"context"
	"slices"
	"strings"
	"time"
)

// withoutPrefix removes the prefix from a name on the command line, so that a full key also works with --prefix.
func (p *program) withoutPrefix(name string) string { return strings.TrimPrefix(name, p.prefix) }

// prefixSearchTime limits the scan of suggestPrefix.
const prefixSearchTime = 2 * time.Second

// suggestPrefix warns if clients report under other prefixes, and either no prefix was given or nobody reports under
// the given prefix. Otherwise the output would suggest that all is well.
func (p *program) suggestPrefix(s *session) {
	ctx, cancel := context.WithTimeout(s.ctx, prefixSearchTime)
	defer cancel()
	if p.prefix != "" {
		if own, err := s.client.Waits(ctx); err != nil || len(own.Waits)+len(own.Holds) > 0 {
			return
		}
	}
	prefixes, err := s.client.ReportedPrefixes(ctx)
	prefixes = slices.DeleteFunc(prefixes, func(prefix string) bool { return prefix == p.prefix })
	for _, prefix := range prefixes[:min(len(prefixes), 10)] {
		p.warnf("clients with another prefix report slow waits or long holds; to see them, pass --prefix '%s'",
			strings.ReplaceAll(escape(prefix), "'", `'\''`))
	}
	if err != nil && len(prefixes) == 0 && p.prefix == "" && s.ctx.Err() == nil {
		p.warnf("if your service uses WithPrefix, add --prefix; the search for prefixes didn't finish")
	}
}
