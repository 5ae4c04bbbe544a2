package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// prefixAdvice says what to check if a name isn't found.
func (p *program) prefixAdvice() string {
	if p.prefix == "" {
		return "if the service uses WithPrefix, pass --prefix"
	}
	return "check that --prefix is the service's WithPrefix"
}

// explainAbsent names the key that wasn't found. A free lock has no key either, but a job always has a record.
func (p *program) explainAbsent(s *session, arg string, i holdfast.Info) {
	if i.Kind == holdfast.KindFree {
		keys := "'" + escape(i.Key) + "'"
		if added := p.readingsOf(arg).added; added != "" {
			keys += " or '" + escape(p.prefix+added) + "'"
		}
		p.warnf("no lock or job has the key %s; %s", keys, p.prefixAdvice())
	}
	p.suggestPrefix(s)
}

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
