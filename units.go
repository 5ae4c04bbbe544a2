package holdfast

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/checkup"
	"github.com/holdfast-go/holdfast/internal/dial"
)

// unitWarnings returns a warning for each duration that is valid, but was probably written without its unit.
func (s *settings) unitWarnings(longDelays []dial.Delay) (warnings []checkup.Check) {
	for _, d := range longDelays {
		warnings = append(warnings, longDelayWarning(d))
	}
	if d := s.givenReplicaTimeout; 0 < d && d < time.Millisecond {
		warnings = append(warnings, checkup.Check{
			Name:   checkup.Replicas,
			Status: checkup.Warning,
			Detail: fmt.Sprintf("the timeout of WithReplicas is %v, so replicas have only 1ms to acknowledge", d),
			Advice: "give the timeout of WithReplicas a unit, as in 100*time.Millisecond",
		})
	}
	return warnings
}

func longDelayWarning(d dial.Delay) checkup.Check {
	return checkup.Check{
		Name:   checkup.Connection,
		Status: checkup.Warning,
		Detail: fmt.Sprintf("%s is %v", d.Parameter, d.Value),
		Advice: fmt.Sprintf("if that comes from a URL and was meant in milliseconds, write %s=%.0fms: a number without a unit means seconds", d.Parameter, d.Value.Seconds()),
	}
}
