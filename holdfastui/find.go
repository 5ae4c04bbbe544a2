package holdfastui

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// abbreviation matches a long name in the abbreviated form of the reports. Its capture group is the beginning of the
// name.
var abbreviation = regexp.MustCompile(`(?s)^(.*)…[0-9a-f]{16}$`)

var errNotFound = errors.New("not found")

// abbreviate returns a name in the form in which reports store it.
func abbreviate(name string) string { return string(report.Shorten(name)) }

// linkName returns how a link refers to a name. Proxies refuse very long URLs.
func linkName(name string) string {
	const maxLinked = 1000
	if len(name) > maxLinked {
		return abbreviate(name)
	}
	return name
}

// isUnused reports whether Redis has neither a primitive nor a job with the name.
func isUnused(i holdfast.Info) bool { return i.Kind == holdfast.KindFree && i.Job == nil }

// find inspects what a link refers to: a name, an abbreviated name, or the key of a name mapper that can't be reversed.
func (h *handler) find(ctx context.Context, name string) (holdfast.Info, error) {
	info, err := h.client.Inspect(ctx, name)
	if err == nil && !isUnused(info) || err != nil && !errors.Is(err, holdfast.ErrInvalid) {
		return info, err
	}
	if short := abbreviation.FindStringSubmatch(name); short != nil {
		// The beginning lacks bytes that aren't UTF-8, so it may not match.
		found, s := h.search(ctx, name, literal(short[1])+"*", "*")
		switch {
		case found != nil:
			return h.current(ctx, found.Key)
		case s.Err != nil:
			return holdfast.Info{}, s.Err
		case s.Incomplete:
			return holdfast.Info{}, fmt.Errorf("%w: %s abbreviates a long name, and the search for it stopped early; use holdfast ls", errNotFound, errs.Quote(name))
		}
		return holdfast.Info{}, fmt.Errorf("%w: %s abbreviates a long name that is not in use now", errNotFound, errs.Quote(name))
	}
	if err == nil && h.location().Mapped {
		if found, _ := h.search(ctx, name, literal(name)); found != nil {
			return h.current(ctx, found.Key)
		}
	}
	return info, err
}

// current inspects a key that a scan has found, because that scan may be old.
func (h *handler) current(ctx context.Context, key string) (info holdfast.Info, err error) {
	for info, err = range h.reader().Keys(ctx, []string{key}) {
		break
	}
	return info, err
}

// search scans for each pattern until it finds name or what name abbreviates. It also returns the last scan.
func (h *handler) search(ctx context.Context, name string, patterns ...string) (found *holdfast.Info, last *scan) {
	for _, pattern := range patterns {
		last = h.scan(ctx, pattern)
		for i := range last.Locks {
			if info := &last.Locks[i]; info.Name == name || abbreviate(info.Name) == name {
				return info, last
			}
		}
	}
	return nil, last
}
