package main

import (
	"context"
	"log/slog"
)

// logger returns the logger to pass to the library.
func (p *program) logger() *slog.Logger {
	switch {
	case p.verbose:
		return slog.New(slog.NewTextHandler(p.stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	case p.diagnoses:
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(setupWarnings{slog.DiscardHandler, p})
}

// setupWarnings prints the library's warnings about its set-up, which are the records with a detail and an advice.
type setupWarnings struct {
	slog.Handler // discards the loggers that are derived from it
	p            *program
}

// Enabled implements slog.Handler.
func (setupWarnings) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}

// Handle implements slog.Handler.
func (h setupWarnings) Handle(_ context.Context, r slog.Record) error {
	texts := make(map[string]string)
	for attr := range r.Attrs {
		texts[attr.Key] = attr.Value.String()
	}
	if texts["detail"] != "" && texts["advice"] != "" {
		h.p.warnf("%s; %s", texts["detail"], texts["advice"])
	}
	return nil
}
