package checkup

import (
	"fmt"
	"slices"
	"strings"
)

// Name identifies a check.
type Name string

// The checks. The root package documents each.
const (
	Connection  Name = "connection"
	TLS         Name = "tls"
	Version     Name = "version"
	Topology    Name = "topology"
	Rights      Name = "rights"
	Eviction    Name = "eviction"
	Persistence Name = "persistence"
	Replicas    Name = "replicas"
	PubSub      Name = "pubsub"
	RoundTrip   Name = "round-trip"
)

// names is the order in which checks are reported.
var names = []Name{Connection, TLS, Version, Topology, Rights, Eviction, Persistence, Replicas, PubSub, RoundTrip}

// Status is the outcome of a check.
type Status string

// The outcomes. The root package documents each.
const (
	OK      Status = "ok"
	Skipped Status = "skipped"
	Warning Status = "warning"
	Failed  Status = "failed"
)

// severity orders the outcomes from best to worst.
func (s Status) severity() int { return slices.Index([]Status{OK, Skipped, Warning, Failed}, s) }

// Check is the result of one check. The root package documents its fields.
type Check struct {
	Name   Name   `json:"name"`
	Status Status `json:"status"`
	Detail string `json:"detail"`
	Advice string `json:"advice,omitempty"`
	Err    error  `json:"-"`
}

func passed(name Name, detail string) Check { return Check{Name: name, Status: OK, Detail: detail} }

// advised returns a warning that Ping doesn't report.
func advised(name Name, detail, advice string) Check {
	return Check{Name: name, Status: Warning, Detail: detail, Advice: advice}
}

// problem returns a result that Ping reports as an error.
func problem(name Name, status Status, err error, advice string) Check {
	detail := strings.ReplaceAll(err.Error(), "holdfast: ", "")
	return Check{Name: name, Status: status, Detail: detail, Advice: advice, Err: fmt.Errorf("%w; %s", err, advice)}
}

// locate adds the address of a cluster node to a warning or failure.
func (c *Check) locate(addr string) {
	if c.Status != Warning && c.Status != Failed {
		return
	}
	c.Detail = addr + ": " + c.Detail
	if c.Err != nil {
		c.Err = nodeError{addr, c.Err}
	}
}

// nodeError is the error of one node of a cluster.
type nodeError struct {
	addr string
	err  error
}

func (e nodeError) Error() string { return e.addr + ": " + e.err.Error() }

func (e nodeError) Unwrap() error { return e.err }

// addWarning adds a warning to a result. Unlike merge, it keeps the warning beside a failure, which it may explain.
func (c *Check) addWarning(warning Check) {
	if c.Status.severity() < Warning.severity() {
		*c = warning
		return
	}
	c.addNote(warning.Detail, warning.Advice)
}

// addNote adds to a result without changing its status.
func (c *Check) addNote(detail, advice string) {
	c.Detail += "; " + detail
	c.Advice = strings.TrimPrefix(c.Advice+"; "+advice, "; ")
}

// maxDetails is how many different details of a cluster's primaries one check lists.
const maxDetails = 3

// merge returns one result per check: the worst, with the details and the advice of the others that are as bad.
func merge(found []Check) []Check {
	merged := make([]Check, len(names))
	for i, name := range names {
		worst := Check{Name: name, Status: Skipped, Detail: "not checked, because another check failed"}
		var details []string
		for _, check := range found {
			switch {
			case check.Name != name:
			case details == nil || check.Status.severity() > worst.Status.severity():
				worst, details = check, []string{check.Detail}
			case check.Status == worst.Status && !slices.Contains(details, check.Detail):
				details = append(details, check.Detail)
				if len(details) <= maxDetails && !strings.Contains(worst.Advice, check.Advice) {
					worst.Advice = strings.TrimPrefix(worst.Advice+"; "+check.Advice, "; ")
				}
			}
		}
		if more := len(details) - maxDetails; more > 0 {
			details = append(details[:maxDetails], fmt.Sprintf("and %d more", more))
		}
		if details != nil {
			worst.Detail = strings.Join(details, "; ")
		}
		merged[i] = worst
	}
	return merged
}
