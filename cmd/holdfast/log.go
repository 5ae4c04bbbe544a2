package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
)

// logger returns the logger to pass to the library.
func (p *program) logger() *slog.Logger {
	switch {
	case p.verbose:
		return slog.New(slog.NewTextHandler(p.stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	case p.diagnoses:
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(warningPrinter{slog.DiscardHandler, p})
}

// warningPrinter prints the library's warnings about its set-up, which are the records with a detail and an advice. It
// also prints a slow wait that an error of Redis causes. Other waits are normal, and cron would mail each of them.
type warningPrinter struct {
	slog.Handler // discards the loggers that are derived from it
	p            *program
}

// Enabled implements slog.Handler.
func (warningPrinter) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}

// Handle implements slog.Handler.
func (h warningPrinter) Handle(_ context.Context, r slog.Record) error {
	texts := make(map[string]string)
	for attr := range r.Attrs {
		texts[attr.Key] = attr.Value.String()
	}
	if texts["detail"] != "" && texts["advice"] != "" {
		h.p.warnf("%s; %s", texts["detail"], texts["advice"])
	}
	if r.Message == "holdfast: slow wait" && texts["cause"] != "" {
		if h.p.hasStatusLine() {
			fmt.Fprint(h.p.stderr, eraseLine)
		}
		h.p.warnf("slow wait: still waiting for %q after %s: %s", texts["name"], texts["waited"], strings.TrimPrefix(texts["cause"], "holdfast: "))
	}
	return nil
}
