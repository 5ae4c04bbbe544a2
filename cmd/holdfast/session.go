package main

import (
	"context"
	"errors"

	"github.com/holdfast-go/holdfast"
)

// session is the client of one command, and a context that a signal cancels.
type session struct {
	ctx    context.Context
	client *holdfast.Client
}

var errNoURL = usage("no Redis URL: pass --redis URL or set $%s, such as redis://localhost:6379/0", urlVariable)

// open returns a client for the configured Redis and prefix.
func (p *program) open(opts ...holdfast.Option) (*holdfast.Client, error) {
	// WithPrefix would refuse stray text, but an operator must be able to look at a service that has such a prefix.
	mapper := holdfast.WithNameMapper(func(name string) string { return p.prefix + name })
	client, err := holdfast.Open(p.redisURL(), append(opts, mapper, holdfast.WithLogger(p.logger()))...)
	if err == nil {
		client.Lock("any") // only names a lock, which logs the warning about such a prefix
	}
	return client, err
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
