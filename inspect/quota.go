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
	// longestQuota is the length up to which a string may be a quota. The most and longest limits fit.
	longestQuota = 4096
)

var (
	quotaFormat = regexp.MustCompile(`^quota \d+( [\w.-]+ \d+\.\d+ \d+ \d+)*$`)
	limitSpec   = regexp.MustCompile(`^([rwc])\d+\.\d+\.(\d+)$`)
)

// Usage is the usage of one limit of a quota.
type Usage struct {
	// Limit is the name of the limit.
	Limit string
	// Used is the usage at the time At. The usage of a Rate falls evenly to zero at Resets. The usage of other limits
	// stays the same until Resets.
	Used float64
	// At is the time of the last charge.
	At time.Time
	// Resets is when the usage returns to zero.
	Resets time.Time
	// Capacity is the limit that applied to the last charge: the burst of a Rate, or the n of any other limit. The limit
	// may have changed since. Capacity is 0 if the charge was made by a version of holdfast that doesn't store it.
	Capacity int64

	isRate bool
}

// readQuota reads a string that matches quotaFormat. It omits a pause and usages that have ended.
func (i *Info) readQuota(value string) {
	i.Kind = Quota
	fields := strings.Fields(value)
	if until := time.UnixMicro(parseInt(fields[1])); until.After(i.At) {
		i.PausedUntil = until
	}
	isListed := false // the previous entry is the last of i.Usage
	for f := range slices.Chunk(fields[2:], 4) {
		if spec := limitSpec.FindStringSubmatch(f[0]); isListed && f[3] == "0" && spec != nil {
			last := &i.Usage[len(i.Usage)-1]
			last.isRate, last.Capacity = spec[1] == "r", parseInt(spec[2])
		}
		used, err := strconv.ParseFloat(f[1], 64)
		u := Usage{Limit: f[0], Used: used, At: time.UnixMicro(parseInt(f[2])), Resets: time.UnixMicro(parseInt(f[3]))}
		if isListed = err == nil && u.Resets.After(i.At); isListed {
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
		used, left := u.Used, u.Resets.Sub(i.At)
		if u.isRate {
			used *= min(left.Seconds()/u.Resets.Sub(u.At).Seconds(), 1)
		}
		amount := fmt.Sprintf("%.0f used", math.Ceil(used))
		if u.Capacity > 0 {
			amount = fmt.Sprintf("%.0f of %d", math.Ceil(used), u.Capacity)
		}
		parts = append(parts, fmt.Sprintf("%s: %s, resets in %s", text(u.Limit), amount, roundDays(left)))
	}
	return cmp.Or(strings.Join(parts, "; "), "unused")
}

// roundDays formats a duration that may be weeks.
func roundDays(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= 2*day {
		return fmt.Sprintf("%d days", d.Round(day)/day)
	}
	return roundAge(d).String()
}
