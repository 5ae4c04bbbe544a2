package rlimiter

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// answer is a reply of acquire.lua or allow.lua, whose headers describe the fields.
type answer struct {
	sentAt           time.Time
	granted          int
	refusal          int64
	enough, interval time.Duration

	// Only allow.lua sets these.
	rate, remaining int64
	reset           time.Duration
}

func (l *Limiter) parseAnswer(reply numbered.Reply) (answer, error) {
	detail, _, _ := strings.Cut(reply.Detail, ";") // warnOfStoredRate reads the rest
	if detail == "" {
		return answer{refusal: reply.N}, nil
	}
	var nums [7]int64
	for i, text := range strings.SplitN(detail, ",", len(nums)) {
		var err error
		nums[i], err = strconv.ParseInt(text, 10, 64)
		if err != nil {
			return answer{}, fmt.Errorf("%w: %s %s: the key holds a hash that is not a rate limiter; use another name",
				errs.ErrInvalid, opAcquire, errs.Quote(l.Name()))
		}
	}
	return answer{
		sentAt: reply.SentAt, granted: int(nums[0]), refusal: nums[1], enough: millis(nums[2]), interval: millis(nums[3]),
		rate: nums[4], remaining: nums[5], reset: millis(nums[6]),
	}, nil
}

// warnOfStoredRate logs a stored rate that differs from the default, if the details of a reply have one.
func (l *Limiter) warnOfStoredRate(detail string, site hold.CallSite) {
	_, stored, differs := strings.Cut(detail, ";")
	if !differs {
		return
	}
	var fields []string
	for field := range l.defaultRate.All() {
		fields = append(fields, string(field))
	}
	l.obj.Svc.Notify.WarnStoredLimit(notify.StoredLimit{
		Kind: "limiter", Name: l.Name(), Stored: describeRate(strings.Split(stored, ",")), Default: describeRate(fields),
		Remedy: "call EnsureRate with the default, or use Client.Quota under a new name, because a quota stores no rate", Site: site,
	})
}

// describeRate describes a rate whose first fields are the number of permits, the interval in ms and the kind.
func describeRate(fields []string) string {
	if len(fields) >= 3 {
		interval, errInterval := strconv.ParseInt(fields[1], 10, 64)
		kind, errKind := strconv.Atoi(fields[2])
		if errInterval == nil && errKind == nil {
			return fmt.Sprintf("%s per %v, %v", fields[0], millis(interval), Kind(kind))
		}
	}
	return strings.Join(fields, ",") // another client has stored something unusual
}

// maxStale is how many stale grants in a row are rejected. The round trip is estimated over all servers of a client,
// so every grant from a much slower one can look stale.
const maxStale = 3

// freshness rejects stale grants. A grant leaves the window one interval after Redis made it. If its reply was lost
// or delayed, its permits would be used shortly before those of the next interval.
type freshness struct {
	runner *script.Runner
	stale  int // how many answers in a row were rejected
}

// rejects reports whether the grants of an answer must be undone and requested again.
func (f *freshness) rejects(a answer) bool {
	if a.granted > 0 && f.stale < maxStale && time.Since(a.sentAt) > a.interval/10+2*f.runner.RoundTrip() {
		f.stale++
		return true
	}
	f.stale = 0
	return false
}
