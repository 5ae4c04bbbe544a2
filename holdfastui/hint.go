package holdfastui

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// hint says where else to look when the page has found nothing.
type hint struct {
	Prefixes   []otherPrefix
	Incomplete bool   // the search for prefixes didn't finish
	Unprefixed string // the name or filter without the page's own prefix, if it began with that
}

// otherPrefix is a prefix under which other clients report.
type otherPrefix struct {
	Prefix string
	Name   string // how this page can reach the wanted name under that prefix, or ""
}

type prefixSearch struct {
	found []string
	err   error
}

// hint searches for the prefixes of other clients. wanted is the name or the filter of the page, if any.
func (h *handler) hint(ctx context.Context, wanted string) *hint {
	const maxPrefixes = 10
	search := h.prefixes.get("", rareShare, func() (prefixSearch, effort) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.maxScanTime)
		defer cancel()
		found, err := h.client.ReportedPrefixes(ctx)
		return prefixSearch{found, err}, effort{time.Since(began), errors.Is(err, holdfast.ErrUnavailable)}
	})
	own, result := h.location(), &hint{Incomplete: search.err != nil}
	if rest, ok := strings.CutPrefix(wanted, own.Prefix); ok && own.Prefix != "" {
		result.Unprefixed = rest
	}
	for _, prefix := range search.found {
		if prefix == own.Prefix && !own.Mapped || len(result.Prefixes) == maxPrefixes {
			continue
		}
		other := otherPrefix{Prefix: prefix}
		if rest, ok := strings.CutPrefix(prefix, own.Prefix); ok && wanted != "" && !own.Mapped {
			other.Name = rest + wanted
		}
		result.Prefixes = append(result.Prefixes, other)
	}
	if len(result.Prefixes) == 0 && !result.Incomplete && result.Unprefixed == "" {
		return nil
	}
	return result
}
