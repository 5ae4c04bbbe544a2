package inspect

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// quotaPrefix begins the string of a quota. rquota/state.lua defines its format.
	quotaPrefix = "quota "
	// longestQuota is the length up to which a string may be a quota: twice that of the most and longest limits.
	longestQuota = 4096
)

var quotaFormat = regexp.MustCompile(`^quota \d+( [\w.-]+ \d+\.\d+ \d+ \d+)*$`)

// Usage is what is used of one limit of a quota. Redis doesn't store the limit itself.
type Usage struct {
	// Limit is the name of the limit.
	Limit string
	// Used is the amount as of At, including reservations. That of a Window stays until Resets, and that of a Rate
	// falls evenly until then.
	Used float64
	// At is the time of the last charge. It is in the future while waiters have reserved.
	At time.Time
	// Resets is when nothing is used any more.
	Resets time.Time
}

// readQuota reads a string that matches quotaFormat. It omits a pause and usages that have ended.
func (i *Info) readQuota(value string) {
	i.Kind = Quota
	fields := strings.Fields(value)
	if until := time.UnixMicro(parseInt(fields[1])); until.After(i.At) {
		i.PausedUntil = until
	}
	for f := range slices.Chunk(fields[2:], 4) {
		used, err := strconv.ParseFloat(f[1], 64)
		u := Usage{Limit: f[0], Used: used, At: time.UnixMicro(parseInt(f[2])), Resets: time.UnixMicro(parseInt(f[3]))}
		if err == nil && u.Resets.After(i.At) {
			i.Usage = append(i.Usage, u)
		}
	}
	slices.SortFunc(i.Usage, func(a, b Usage) int { return strings.Compare(a.Limit, b.Limit) })
}

// quotaSummary returns the pause and the usage of a quota.
func (i Info) quotaSummary() string {
	var parts []string
	if !i.PausedUntil.IsZero() {
		parts = append(parts, fmt.Sprintf("paused for %v", roundAge(i.PausedUntil.Sub(i.At))))
	}
	for _, u := range i.Usage {
		parts = append(parts, fmt.Sprintf("%s: %.0f used", text(u.Limit), math.Ceil(u.Used)))
	}
	return cmp.Or(strings.Join(parts, ", "), "unused")
}
