package checkup

import (
	"crypto/tls"
	"errors"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

const (
	useClusterClient = "use a redis+cluster:// URL or a *redis.ClusterClient"
	usePrimary       = "connect to the primary, or use a redis+sentinel:// URL, which follows failovers"
	repairCluster    = "give every slot a working primary; redis-cli --cluster check shows what is missing"
)

// refusals maps the code of an error reply to the check that it fails.
var refusals = []struct {
	code   string
	check  Name
	advice string
}{
	{"NOAUTH", Connection, "set the user name and password"},
	{"WRONGPASS", Connection, "check the user name and password, and that the user is enabled"},
	{"DENIED", Connection, "set a password on the server, which is in protected mode"},
	{"LOADING", Connection, "wait until the server has loaded its data"},
	{"BUSY", Connection, "wait for the running script, or stop it with SCRIPT KILL"},
	{"ERR max number of clients", Connection, "raise maxclients, or use smaller connection pools"},
	{"ERR DB index", Connection, "use a database that the server has"},
	{"ERR SELECT is not allowed", Topology, "use database 0, and " + useClusterClient},
	{"ERR This instance has cluster support disabled", Topology, "use a redis:// URL or a *redis.Client"},
	{"MOVED", Topology, useClusterClient},
	{"CLUSTERDOWN", Topology, repairCluster},
	{"while the cluster is down", Topology, repairCluster}, // in a script, with cluster-allow-reads-when-down
	{"READONLY", Topology, usePrimary},
	{"MASTERDOWN", Topology, usePrimary},
	{"OOM", Eviction, "free memory or raise maxmemory; don't enable eviction, which can remove locks"},
	{"MISCONF", Persistence, "repair the server's disk: it rejects writes while it can't save"},
	{"NOREPLICAS", Replicas, "repair the replicas, or lower min-replicas-to-write"},
}

// blame returns the failed check that the error of a probe belongs to.
func blame(err error) Check {
	fail := func(name Name, advice string) Check { return problem(name, Failed, err, advice) }
	if transport.IsChangedKey(err) {
		return fail(Connection, "give holdfast a go-redis client without that hook")
	}
	if errors.Is(err, errs.ErrNotReplicated) {
		return fail(Replicas, "add or repair replicas (see INFO replication), or change WithReplicas")
	}
	if errors.Is(err, transport.ErrActiveReplica) {
		return fail(Replicas, "turn active-replica off")
	}
	if errors.Is(err, script.ErrSilentReplica) {
		return fail(Replicas, "repair the replica (see INFO replication), and check that most sentinels, or primaries of the cluster, are up and reach this primary")
	}
	if transport.SentinelRemedy(err) != "" { // the error has the details
		return fail(Connection, "check sentinel_password; the password before the @ is only for Redis")
	}
	reply, isReply := errors.AsType[redis.Error](err)
	if !isReply {
		if strings.Contains(err.Error(), " READONLY ") { // a slow replica's reply to an earlier attempt
			return fail(Topology, usePrimary)
		}
		if record, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(record.RecordHeader[:]) == "-ERR " {
			return fail(Connection, "check that the server isn't at maxclients, and that this is its TLS port")
		}
		if containsAny(err.Error(), "TLS", "tls: ", "x509: ") && errors.Is(err, errs.ErrDenied) {
			return fail(TLS, "check the scheme (redis:// or rediss://), the port and the certificates; name a private authority with ?tls_ca_file=")
		}
		return fail(Connection, "check the address, that the server is running, doesn't hang and isn't at maxclients, and whether it expects TLS")
	}
	text := reply.Error()
	for _, r := range refusals {
		// Proxies, and scripts on Redis 6, put other words before the code.
		if containsAny(" "+text, " "+r.code, " -"+r.code) {
			return fail(r.check, r.advice)
		}
	}
	switch {
	case transport.LacksPermission(err, "wait"):
		return fail(Rights, "grant +wait")
	case transport.IsACLFailure(err):
		return fail(Rights, "grant the command that the error names (docs/acl.md lists those for Lock, clusters, replicas and databases); if a key was denied, use the user's key prefix (--prefix, WithPrefix)")
	case containsAny(strings.ToLower(text), "unknown command 'wait'", "unknown command `wait`"):
		return fail(Replicas, "omit WithReplicas, which needs the command WAIT, or enable that command on the server or proxy")
	case containsAny(text, "unknown command", "Unknown Redis command"):
		return fail(Rights, "enable the command on the server or proxy; use a redis+sentinel:// URL for the ports of sentinels, and only for those")
	}
	return fail(Connection, "check the server's log, and any proxy in front of it")
}

// blame is the function blame, with the advice for a client that finds its server through sentinels.
func (c checkup) blame(err error) Check {
	check := blame(err)
	if check.Advice == usePrimary {
		return problem(Topology, Failed, err, c.replicaAdvice())
	}
	return check
}

func (c checkup) replicaAdvice() string {
	if transport.IsFailover(c.transport.Bare()) {
		return repairSentinels
	}
	return usePrimary
}

func containsAny(s string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(s, part) })
}
