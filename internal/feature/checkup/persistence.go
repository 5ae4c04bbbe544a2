package checkup

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

const (
	atRisk = "held locks and permit counts"
)

// checkPersistence reports what a server loses when it restarts or its machine crashes.
func (c checkup) checkPersistence(ctx context.Context, node redis.UniversalClient, srv server) Check {
	if c.infoRisks != "" && transport.LacksPermission(srv.infoErr, "info") {
		return advised(Persistence, "INFO is denied, so "+c.infoRisks, "grant +info, after any -@dangerous")
	}
	check := c.checkAppendOnlyFile(ctx, node, srv)
	if srv.infoErr == nil && srv.info.RunID() == "" {
		check.addNote("INFO has no run_id, so the client can't notice a restart", "keep a server that has lost data offline for one lease")
	}
	return check
}

func (c checkup) checkAppendOnlyFile(ctx context.Context, node redis.UniversalClient, srv server) Check {
	switch srv.info["aof_enabled"] {
	case "":
		return srv.unknown(Persistence, "CONFIG GET appendonly")
	case "0":
		return advised(Persistence, "the append-only file is off, so a restart can lose "+atRisk, "set appendonly yes")
	}
	// INFO doesn't report these settings. If CONFIG is refused, as is common, the result says that they are unknown.
	config, err := c.readConfig(ctx, node, "*appendfsync*")
	check := judgeFsync(config["appendfsync"], config["no-appendfsync-on-rewrite"] == "yes")
	if transport.LacksPermission(err, "config") {
		check.Advice = "allow this user CONFIG GET, or " + check.Advice
	}
	return check
}

// judgeFsync judges a server whose append-only file is on. policy is "" if it is unknown.
func judgeFsync(policy string, offDuringRewrite bool) Check {
	const unflushed = ", so a crash of the machine can lose the " + atRisk + " that the kernel hasn't flushed: about 30 s on Linux"
	switch {
	case policy == "no":
		return advised(Persistence, "appendfsync is no"+unflushed, "set appendfsync always")
	case offDuringRewrite:
		return advised(Persistence, "no-appendfsync-on-rewrite suspends fsync while the server saves"+unflushed,
			"set no-appendfsync-on-rewrite no")
	case policy == "always":
		return passed(Persistence, "the append-only file is on, and every write is flushed before its reply")
	case policy == "everysec":
		return passed(Persistence, "the append-only file is on; with appendfsync everysec, a crash can lose the "+atRisk+" of the last 2 s")
	}
	check := passed(Persistence, "the append-only file is on; appendfsync is unknown, and unless it is always, a crash can lose recent "+atRisk)
	check.Advice = "check it with CONFIG GET appendfsync"
	return check
}
