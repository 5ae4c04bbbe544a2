package transport

import (
	"context"
	_ "embed"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

//go:embed probe.lua
var probeSrc string

var probeScript = script.New("probe.lua", probeSrc)

// probeFirst counts the replicas of a server that hides them. Concurrent callers share one probe.
func (t *Transport) probeFirst(ctx context.Context, s *server, key string) error {
	_, err, _ := s.firstUse.Do("probe", func() (any, error) {
		if probe := s.replicas.FirstProbe(); probe != nil {
			return nil, t.probe(context.WithoutCancel(ctx), s, key, probe)
		}
		return nil, nil
	})
	return err
}

// probe runs a probe. It returns an error if that shows nothing.
func (t *Transport) probe(ctx context.Context, s *server, key string, probe *replicas.Probe) error {
	got := t.sendRuleProbe(ctx, s, key, probe.Need)
	if got.Outcome == replicas.ProbeRefused {
		got.Shown = t.shownReplicas(t.cfg.Tasks.Context(), s, key)
	}
	probe.End(got)
	if got.Outcome == replicas.ProbeFailed {
		return got.Cause
	}
	return nil
}

// sendRuleProbe is sendProbe for package replicas. A replica counts only if it needs half of a grant's timeout, so that one near
// the limit doesn't come and go.
func (t *Transport) sendRuleProbe(ctx context.Context, s *server, key string, need int) replicas.ProbeResult {
	sentAt := time.Now()
	acks, err := t.sendProbe(ctx, s, key, &replication{need: need, timeout: t.cfg.waitTimeout() / 2})
	got := replicas.ProbeResult{Outcome: replicas.ProbeAnswered, SentAt: sentAt, RepliedAt: time.Now(), Acks: acks}
	switch {
	case err == nil:
		return got
	case lacksWait(err):
		got.Outcome = replicas.ProbeLacksWait
	case isRefusal(err):
		got.Outcome = replicas.ProbeRefused
	default:
		got.Outcome = replicas.ProbeFailed
	}
	got.Cause = Redact(err)
	return got
}

// sendProbe writes next to key, and returns how many replicas acknowledge that within the timeout of r.
func (t *Transport) sendProbe(ctx context.Context, s *server, key string, r *replication) (acks int, err error) {
	call := script.NewCall(probeScript, []string{keys.Private(key, "probe")})
	cmd := t.commandOf(ctx, &call, probeScript.Text(false), bySource)
	b := &batch{class: replicated, isUrgent: true, needsNode: true, key: key, cmds: []redis.Cmder{cmd}}
	b.replication, r.isProbe = r, true
	got := t.sendBatch(ctx, s, key, b).outcomeOf(cmd)
	return r.seen.Acks, got.err
}

// A ReplicaTiming is the outcome of TimeReplicas.
type ReplicaTiming struct {
	Acks int
	Took time.Duration
	// Behind has the addresses of the replicas that hadn't acknowledged by then, if INFO shows them.
	Behind []string
}

// TimeReplicas returns how many replicas of the server of key acknowledge a write, and how long that takes. It waits for at
// most need of them, and as long as a grant does.
func (t *Transport) TimeReplicas(ctx context.Context, key string, need int) (timing ReplicaTiming, err error) {
	began, r := time.Now(), &replication{need: need, timeout: t.cfg.waitTimeout(), countAfter: countCommand(ctx)}
	timing.Acks, err = t.sendProbe(ctx, t.serverOf(key), key, r)
	timing.Took = time.Since(began)
	count, _ := replicas.ParseCount(r.countAfter.Val()) // without it, no replica is named
	_, timing.Behind = count.Split(timing.Acks)
	return timing, err
}
