package checkup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/eviction"
	"github.com/holdfast-go/holdfast/internal/conn/info"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// server is what a server says about itself.
type server struct {
	info     info.Fields // the fields of INFO
	eviction eviction.Status
	infoErr  error           // why info is empty
	hello    transport.Hello // if INFO doesn't tell the mode or suggests a lone node
}

// describe asks a server about itself. Locks need neither command, so their errors fail no check.
func (c checkup) describe(ctx context.Context, node redis.UniversalClient) server {
	text, err := query(ctx, c, func(ctx context.Context) (string, error) {
		return transport.Send(ctx, node, func(to redis.Cmdable) *redis.StringCmd { return to.Info(ctx) }).Result()
	})
	srv := server{info: info.Parse(text), eviction: eviction.Parse(text), infoErr: err}
	seemsLoneNode := srv.mode() == "cluster" && !c.svc.Runner.IsCluster
	if srv.mode() == "" || seemsLoneNode { // every ACL user may send HELLO
		srv.hello, _ = query(ctx, c, func(ctx context.Context) (transport.Hello, error) {
			cmd := transport.SendArgs(ctx, node, "hello")
			return transport.HelloOf(cmd), cmd.Err()
		})
	}
	return srv
}

// readConfig returns the settings of node that match a pattern.
func (c checkup) readConfig(ctx context.Context, node redis.UniversalClient, pattern string) (map[string]string, error) {
	return query(ctx, c, func(ctx context.Context) (map[string]string, error) {
		return transport.Send(ctx, node, func(to redis.Cmdable) *redis.MapStringStringCmd { return to.ConfigGet(ctx, pattern) }).Result()
	})
}

// mode returns "standalone", "cluster" or "sentinel", or "" if it is unknown.
func (s server) mode() string {
	return cmp.Or(s.info["redis_mode"], s.info["server_mode"], s.hello.Field("mode"))
}

func (s server) isReplica() bool {
	return s.info["role"] == "slave" || s.hello.Field("role") == "replica" || s.hello.Field("role") == "slave"
}

// unknown returns the result of a check for which INFO has no answer. byHand is a command that has one.
func (s server) unknown(name Name, byHand string) Check {
	check := Check{Name: name, Status: Skipped, Detail: "INFO doesn't report it", Advice: "check it with " + byHand}
	if s.infoErr != nil {
		check.Detail = "INFO failed: " + strings.TrimPrefix(s.infoErr.Error(), "holdfast: ")
	}
	if transport.LacksPermission(s.infoErr, "info") {
		check.Advice = "allow this user INFO, or " + check.Advice
	}
	return check
}

func (s server) checkVersion() Check {
	// The redis_version of other servers is only a claim of compatibility, and may be far too low: Kvrocks says 4.0.0.
	for _, product := range []string{"Valkey", "Kvrocks", "Dragonfly"} {
		if version := s.info[strings.ToLower(product)+"_version"]; version != "" {
			return passed(Version, product+" "+version)
		}
	}
	version := s.info["redis_version"]
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	switch {
	case err != nil && s.hello.Field("version") != "": // HELLO without arguments exists since Redis 6.2
		return passed(Version, s.hello.Field("server")+" "+s.hello.Field("version"))
	case err != nil:
		return s.unknown(Version, "INFO server")
	case major < 6 || (major == 6 && minor < 2):
		return problem(Version, Failed, errs.Invalid("the server is Redis %s", version), "locks need 6.2 or later")
	}
	return passed(Version, "Redis "+version)
}

func (s server) checkEviction() Check {
	switch e := s.eviction; {
	case e.HidesPolicy():
		return checkHiddenPolicy(e)
	case e.Policy == "":
		return s.unknown(Eviction, "CONFIG GET maxmemory-policy")
	case e.Policy == "noeviction":
		return passed(Eviction, "maxmemory-policy is noeviction")
	case !e.MayEvict:
		return passed(Eviction, "there is no memory limit")
	}
	consequence := "nothing has been evicted yet, so Idempotent and Idempotency work until something is"
	if s.eviction.Evicts() {
		consequence = fmt.Sprintf("%d keys have been evicted, so Idempotent and Idempotency refuse new work, unless the client has WithoutEvictionCheck", s.eviction.Evicted)
	}
	err := fmt.Errorf("%w: maxmemory-policy is %s; %s", errs.ErrEvicts, s.eviction.Policy, consequence)
	return problem(Eviction, Warning, err, "set noeviction, or use a dedicated Redis for locks")
}

// checkHiddenPolicy judges a server by its count of evictions alone. Ping doesn't report the result, because the evictions may be old.
func checkHiddenPolicy(e eviction.Status) Check {
	const advice = "check in the service's settings that the policy is noeviction"
	consequence := "INFO has no run_id either, so Idempotent and Idempotency don't notice evictions"
	if e.HasTrend() {
		consequence = "once that count rises, Idempotent and Idempotency refuse new work until ten minutes pass without a rise, " +
			"unless the client has WithoutEvictionCheck"
	}
	detail := fmt.Sprintf("INFO doesn't report the policy, and %d keys have been evicted; %s", e.Evicted, consequence)
	if e.Evicted == 0 {
		return Check{Name: Eviction, Status: Skipped, Detail: detail, Advice: advice}
	}
	return advised(Eviction, detail, advice)
}

// checkTLS reports how a connection that works is secured.
func checkTLS(o *redis.Options) Check {
	switch {
	case o == nil:
		return Check{Name: TLS, Status: Skipped, Detail: "a wrapper hides the options of the go-redis client"}
	case o.TLSConfig == nil && isLocal(o):
		return passed(TLS, "off, on a local connection")
	case o.TLSConfig == nil:
		return advised(TLS, "off, so passwords and commands are sent in clear text", "use rediss://, unless the network is trusted")
	case o.TLSConfig.InsecureSkipVerify && o.TLSConfig.VerifyConnection == nil && o.TLSConfig.VerifyPeerCertificate == nil:
		return advised(TLS, "on, but the server's certificate is not verified", "replace skip_verify with tls_ca_file")
	}
	return passed(TLS, "on, and the server's certificate is verified")
}

// withStallAdvice adds to the result of checkTLS that the kernel rules out the stall timeout. That is no warning, because it
// matters only in a fleet, and doctor --strict can't see the options of that fleet.
func (c checkup) withStallAdvice(check Check) Check {
	t := c.transport.Timeouts()
	if !t.LacksAcks {
		return check
	}
	check.Detail += fmt.Sprintf("; this system doesn't report unacknowledged packets, so a stall of %v closes connections", t.Overdue)
	if check.Advice != "" {
		check.Advice += "; "
	}
	check.Advice += fmt.Sprintf("in a fleet, set WithCommandTimeout(%v)", 2*timeouts.DefaultStall)
	return check
}

// isLocal reports whether the client connects through a Unix socket or the loopback interface.
func isLocal(o *redis.Options) bool {
	host, port, _ := net.SplitHostPort(o.Addr) // an address without a port isn't local
	return o.Network == "unix" || (host == "" && port != "") || host == "localhost" || net.ParseIP(host).IsLoopback()
}
