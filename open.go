package holdfast

import (
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/dial"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// Open returns a Client with its own go-redis client, which [Client.Close] closes. It doesn't wait for Redis. The URL
// has one of these forms:
//
//	redis://[user:password@]host:port/db
//	redis+sentinel://[user:password@]h1[:p1],h2[:p2]/db?master=name
//	redis+cluster://[user:password@]h1[:p1],h2[:p2]/db
//	unix://[user:password@]/path/to/socket?db=n
//
// Percent-encode special characters of the password, as [net/url.UserPassword] does. The credentials for the sentinels
// go in the parameters sentinel_username and sentinel_password. The default port is 6379, or 26379 for sentinels. The
// scheme may have valkey in place of redis. On a cluster, a database other than 0 needs Valkey 9.
//
// For TLS, write rediss in place of redis. These parameters then apply, and their files are read for each connection:
//
//   - tls_ca_file has root certificates that replace the system's.
//   - tls_cert_file and tls_key_file are the client's certificate and key.
//   - tls_server_name is the name that server certificates must match. By default a certificate must match the host
//     being dialed or a host in the URL. With tls_verify_node_host, it must match the host being dialed.
//
// Every form accepts the URL parameters of go-redis. Give each duration a unit, as in read_timeout=1500ms, because a
// bare number means seconds. The following parameters behave differently than in go-redis:
//
//   - read_timeout defaults to a value that is derived from [WithCommandTimeout]; see [timeouts].
//   - dial_timeout defaults to the command timeout. A TLS handshake may take up to 15 s, unless you set dial_timeout, or
//     max_active_conns below 10. On a cluster, such a handshake doesn't count toward max_active_conns for up to 10 s.
//   - max_active_conns limits all connections to a server except the one for pub/sub. If you set pipeline_pool_size
//     to a positive number, the connections for pipelines don't count toward that limit either.
//   - With TLS, min_idle_conns and pipeline_min_idle_conns are validated and then ignored.
//   - read_only, route_by_latency and route_randomly matter only to [Dial].
//
// The maintenance notifications of go-redis are off. Closing a connection discards its unsent data, so a command whose
// packets were lost can't run later.
//
// Open returns [ErrInvalid] if the URL or an option is invalid. The error never contains a password that is in its
// proper place.
//
// [timeouts]: https://github.com/holdfast-go/holdfast/blob/main/docs/setup.md#timeouts
func Open(url string, opts ...Option) (*Client, error) {
	set, err := parseOptions(opts)
	if err != nil {
		return nil, err
	}
	u, err := dial.ParseURL(url)
	if err != nil {
		return nil, err
	}
	sentinels, err := dial.SentinelsOf(u)
	if err != nil {
		return nil, err
	}
	set.timeouts = timeouts.ForOpen(set.timeoutOptions(), dial.ConnectionOf(u))
	if err := set.checkReplicas(); err != nil {
		return nil, err
	}
	defaults := dial.Defaults{DialTimeout: set.engine.CommandTimeout, Timeouts: set.timeouts, Name: set.label, Private: true, Sentinels: sentinels}
	if set.restarts == restarts.KeepsGranting {
		defaults.RedialFor = dial.ShortRestart
	}
	rdb, err := dial.NewClient(url, defaults)
	if err != nil {
		return nil, err
	}
	c := newClient(rdb, rdb, sentinels, u.LongDelays, set)
	c.server = dial.DescribeURL(u)
	return c, nil
}

// Dial returns a go-redis client for a URL of the form that [Open] accepts. It doesn't wait for Redis. Use it if you
// also need Redis for your own commands: pass the result to [New], and close it after the holdfast client.
//
// Unlike Open, Dial keeps the defaults of go-redis for dial_timeout, read_timeout and maintenance notifications. It
// also applies min_idle_conns and pipeline_min_idle_conns even with TLS. holdfast's calls still get their own
// [timeouts]. As with Open, closing a connection discards its unsent data.
//
// The URL's parameters apply to your commands too. Don't shorten read_timeout: go-redis sends a command again after that
// timeout, so a stall of Redis can make your command run twice. If holdfast needs a shorter timeout, give it its own
// client with Open.
//
// On a cluster, read_only, route_by_latency and route_randomly send your read-only commands and unsharded subscriptions
// to replicas. The other commands of holdfast still go to primaries.
//
// On a cluster, ForEachMaster skips a primary that has no slots. So do the commands that go-redis sends to all
// primaries.
//
// ContextTimeoutEnabled is set, and applies to your commands too. When the deadline of a command's context passes, the
// command returns and its connection is closed, even if it is a blocking command. The command may still run on the
// server.
//
// Dial returns [ErrInvalid] if the URL is invalid.
//
// [timeouts]: https://github.com/holdfast-go/holdfast/blob/main/docs/setup.md#timeouts
func Dial(url string) (redis.UniversalClient, error) { return dial.NewClient(url, dial.Defaults{}) }
