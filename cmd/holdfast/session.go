package main

import (
	"context"
	"errors"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/slip"
)

// session is the client of one command, and a context that a signal cancels.
type session struct {
	ctx    context.Context
	client *holdfast.Client
}

var errNoURL = usage("no Redis URL: pass --redis URL or set $%s, such as redis://localhost:6379/0", urlVariable)

// open returns a client for the configured Redis and prefix.
func (p *program) open(opts ...holdfast.Option) (*holdfast.Client, error) {
	if cause := slip.PrefixCause(p.prefix); cause != "" {
		p.warnf("the prefix %q has %s", p.prefix, cause)
	}
	return holdfast.Open(p.redisURL(), append(opts, p.withPrefix(), holdfast.WithLogger(p.logger()))...)
}

// withPrefix is WithPrefix, but accepts stray text too. An operator must be able to look at a service that has such a prefix.
func (p *program) withPrefix() holdfast.Option {
	return holdfast.WithNameMapper(func(name string) string { return p.prefix + name })
}

// withClient opens a client for the configured Redis and calls f with it.
func (p *program) withClient(f func(*session) error, opts ...holdfast.Option) error {
	if p.redisURL() == "" {
		return errNoURL
	}
	signals, stop := catchSignals()
	defer stop()
	ctx, finish := interruptible(signals)
	how := asNeeded
	if p.diagnoses {
		how = asURLAllows
	}
	client, err := p.open(append(opts, p.allowForSlowRedis(ctx, how))...)
	if err == nil {
		defer client.Close()
		err = adviseOnTimeout(f(&session{ctx: ctx, client: client}))
	}
	sig := finish()
	if sig != nil && (err == nil || errors.Is(err, context.Canceled)) {
		return sig
	}
	return err
}
