package main

import (
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/rquota"
)

// plan is what a customer pays for. Redis stores none of it, so a change applies to the next request.
type plan struct {
	requests []rquota.Limit
	jobs     int64 // at once
}

var (
	free = plan{[]rquota.Limit{rquota.Rate("rate", 1, time.Minute).Burst(5), rquota.Month("month", 100, time.UTC)}, 3}
	pro  = plan{[]rquota.Limit{rquota.Rate("rate", 10, time.Second).Burst(50), rquota.Month("month", 100_000, time.UTC)}, 10}
)

// planOf returns the plan of a request's customer. A real shop would look it up.
func planOf(r *http.Request) plan {
	if strings.HasPrefix(customer(r), "pro-") {
		return pro
	}
	return free
}
