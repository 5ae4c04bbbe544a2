package notify

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Warning describes a mistake in a client's set-up.
type Warning struct {
	Level                   slog.Level
	Message, Detail, Advice string
}

// UnitMessage is the Message of every warning about a missing unit.
const UnitMessage = "a duration may lack its unit"

// UnitWarning returns the warning for a duration of which slip.LacksUnit is true.
func UnitWarning(what string, d time.Duration) Warning {
	return Warning{
		Level:   slog.LevelWarn,
		Message: UnitMessage,
		Detail:  fmt.Sprintf("%s is %v", what, d),
		Advice:  fmt.Sprintf("give it a unit, as in %d*time.Millisecond or %[1]d*time.Second: a number without a unit means nanoseconds", int64(d)),
	}
}

// Setup logs the warnings about a client's set-up, each once. The zero value logs nothing.
type Setup struct {
	log     *slog.Logger
	repeats *repeat.Limit
}

// Warn logs w, unless a warning with the same topic was logged before.
func (s *Setup) Warn(topic string, w Warning) { s.warnTo(nil, topic, w) }

func (s *Setup) warnTo(log *slog.Logger, topic string, w Warning) {
	if s.log == nil {
		return
	}
	if _, isDue := s.repeats.Admit("set-up", topic, repeat.Forever); isDue {
		cmp.Or(log, s.log).Log(repeat.Admitted(), w.Level, "holdfast: "+w.Message, "detail", w.Detail, "advice", w.Advice)
	}
}

// CheckUnit warns if d probably lacks its unit. what names the duration, and must be a constant.
func (s *Setup) CheckUnit(what string, d time.Duration) { s.CheckUnitTo(nil, what, d) }

// CheckUnitTo is CheckUnit for a caller that may have a logger of its own. log may be nil.
func (s *Setup) CheckUnitTo(log *slog.Logger, what string, d time.Duration) {
	if slip.LacksUnit(d) {
		s.warnTo(log, what, UnitWarning(what, d))
	}
}

// The names of durations that both a middleware and a call of the library check.
const (
	KeepTime        = "the time to keep an idempotent result"
	LimiterInterval = "the interval of a rate limit"
)

// CheckOptions warns if a duration among the options of an acquisition probably lacks its unit.
func (s *Setup) CheckOptions(o *hold.Options) {
	s.CheckUnit("Lease", o.GivenLease)
	s.CheckUnit("AtLeast", o.GivenMinHold)
	s.CheckUnit("AtMost", o.MaxHold)
}

// CheckName warns if a name, or what a name mapper has added to it, has what a configuration file may have left in it. There
// can be millions of names, so only the first with each cause is logged.
func (s *Setup) CheckName(name, key string) {
	what, text, cause := "name", name, slip.NameCause(name)
	if cause == "" || !strings.Contains(key, name) { // a name mapper may have cleaned it
		prefix, isPrefixed := strings.CutSuffix(key, name)
		if !isPrefixed {
			return
		}
		what, text, cause = "prefix", prefix, slip.PrefixCause(prefix)
	}
	if cause != "" {
		s.Warn(what+" "+cause, Warning{
			Level:   slog.LevelWarn,
			Message: "a key may differ from that of other processes",
			Detail:  fmt.Sprintf("the %s %s has %s", what, errs.Quote(text), cause),
			Advice:  "give every process the same " + what + ": it is used as it is, so processes whose values differ don't exclude each other",
		})
	}
}
