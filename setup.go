package holdfast

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/checkup"
	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/dial"
	"github.com/holdfast-go/holdfast/internal/slip"
)

// warn logs a warning for each setting that is valid, but was probably not meant. It returns them for Diagnose.
func (s *settings) warn(longDelays []dial.Delay) (checks []checkup.Check) {
	add := func(name checkup.Name, w core.Warning) {
		s.svc.Setup.Warn(w.Detail, w)
		checks = append(checks, checkup.Check{Name: name, Status: checkup.Warning, Detail: w.Detail, Advice: w.Advice})
	}
	s.svc.Setup.CheckPrefix(s.prefix) // Diagnose has its own check, which also covers a name mapper
	for _, d := range longDelays {
		add(checkup.Connection, longDelayWarning(d))
	}
	if slip.LacksUnit(s.givenLease) {
		add(checkup.Connection, core.UnitWarning("WithLease", s.givenLease))
	}
	if slip.LacksUnit(s.givenTokenTTL) {
		add(checkup.Connection, core.UnitWarning("WithTokenTTL", s.givenTokenTTL))
	}
	if d := s.givenReplicaTimeout; 0 < d && d < time.Millisecond {
		add(checkup.Replicas, core.UnitWarning("the timeout of WithReplicas", d))
	}
	return checks
}

func longDelayWarning(d dial.Delay) core.Warning {
	return core.Warning{
		Level:   slog.LevelWarn,
		Message: core.UnitMessage,
		Detail:  fmt.Sprintf("%s is %v", d.Parameter, d.Value),
		Advice:  fmt.Sprintf("if that comes from a URL and was meant in milliseconds, write %s=%.0fms: a number without a unit means seconds", d.Parameter, d.Value.Seconds()),
	}
}
