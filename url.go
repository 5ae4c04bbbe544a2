package holdfast

import (
	neturl "net/url"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// address is a parsed Redis URL.
type address struct {
	scheme, rest string        // the original text before and after "://"
	topology     string        // "sentinel" or "cluster"; empty for one server
	url          *neturl.URL   // with the first host only
	query        neturl.Values // for go-redis: includes the other hosts, excludes the tls_ parameters
	tls          tlsFiles
}

// tlsFiles holds the tls_ parameters of a URL.
type tlsFiles struct{ ca, cert, key, serverName string }

// defaultPorts has the default port of each topology whose URL may list several hosts.
var defaultPorts = map[string]string{"sentinel": "26379", "cluster": "6379"}

// parseURL parses a Redis URL. It never wraps the errors of net/url or go-redis, because they quote the password.
func parseURL(url string) (*address, error) {
	const forms = "write redis://host:6379/0, rediss://…, unix://…, redis+sentinel://… or redis+cluster://…"
	scheme, rest, ok := strings.Cut(url, "://")
	if !ok {
		return nil, errs.Invalid("Redis URL has no scheme: %s", forms)
	}
	if strings.Trim(scheme, "abcdefghijklmnopqrstuvwxyz+") != "" { // may be part of a password
		return nil, errs.Invalid("Redis URL has no valid scheme: %s", forms)
	}
	base, topology, _ := strings.Cut(scheme, "+")
	end := strings.IndexAny(rest+"/", "/?#")
	start := strings.LastIndexByte(rest[:end], '@') + 1
	user, path := rest[:start], rest[end:]
	hosts := strings.Split(rest[start:end], ",")
	isTCP := base == "redis" || base == "rediss"
	port := defaultPorts[topology]
	// If an @ follows, the commas are part of an unescaped password.
	severalHosts := len(hosts) > 1 && !strings.Contains(path, "@")
	var otherHosts []string
	switch {
	case topology == "" && base != "unix" && severalHosts:
		return nil, errs.Invalid("Redis URL with scheme %q names several hosts: write %[1]s+cluster://h1,h2, or %[1]s+sentinel://h1,h2/0?master=name", scheme)
	case isTCP && port != "":
		for i, h := range hosts {
			if strings.LastIndexByte(h, ':') <= strings.LastIndexByte(h, ']') { // [::1] has colons of its own
				hosts[i] = h + ":" + port
			}
		}
		url, otherHosts = base+"://"+user+hosts[0]+path, hosts[1:]
	case topology != "", !isTCP && base != "unix":
		return nil, errs.Invalid("Redis URL has scheme %q: supported schemes are redis, rediss, unix, redis+sentinel, rediss+sentinel, redis+cluster and rediss+cluster", scheme)
	}
	u, err := neturl.Parse(url)
	if err != nil {
		return nil, badURL(scheme)
	}
	a := &address{scheme: scheme, rest: rest, topology: topology, url: u, query: u.Query()}
	a.tls = tlsFiles{a.take("tls_ca_file"), a.take("tls_cert_file"), a.take("tls_key_file"), a.take("tls_server_name")}
	for _, h := range otherHosts {
		a.query.Add("addr", h)
	}
	return a, nil
}

// take removes a parameter from the query and returns its value.
func (a *address) take(name string) string {
	defer a.query.Del(name)
	return a.query.Get(name)
}

// forGoRedis returns the URL in the form that go-redis reads.
func (a *address) forGoRedis() string {
	a.url.RawQuery = a.query.Encode()
	return a.url.String()
}

// sentinelOptions returns the options for a Sentinel URL. The URL's credentials are for Redis, although go-redis
// would send them to the sentinels.
func (a *address) sentinelOptions() (*redis.FailoverOptions, error) {
	if a.query.Get("master") == "" {
		return nil, errs.Invalid("Redis URL for sentinel names no master: append ?master=<name>")
	}
	a.query["master_name"] = a.query["master"]
	a.query.Del("master")
	sentinelUser, sentinelPassword := a.take("sentinel_username"), a.take("sentinel_password")
	o, err := redis.ParseFailoverURL(a.forGoRedis())
	if err != nil {
		return nil, a.parseError(err)
	}
	if o.RouteByLatency || o.RouteRandomly || o.ReplicaOnly {
		return nil, errs.Invalid("Redis URL for sentinel sends commands to replicas, which hold no locks: remove route_by_latency, route_randomly and replica_only")
	}
	if a.url.User != nil {
		o.Username, o.Password = o.SentinelUsername, o.SentinelPassword
	}
	o.SentinelUsername, o.SentinelPassword = sentinelUser, sentinelPassword
	return o, nil
}

func badURL(scheme string) error {
	return errs.Invalid("Redis URL with scheme %q can't be read: write scheme://[user:password@]host:port/…, and escape special characters of the password", scheme)
}

// parseError converts a parse error of go-redis. It names unknown parameters, and otherwise returns badURL.
// If the query contains an @ or a #, it may be part of an unescaped password, so nothing is named.
func (a *address) parseError(err error) error {
	_, query, _ := strings.Cut(a.rest, "?")
	_, list, unknown := strings.Cut(err.Error(), "redis: unexpected option: ")
	if !unknown || strings.ContainsAny(query, "@#") {
		return badURL(a.scheme)
	}
	for name := range strings.SplitSeq(list, ", ") {
		if strings.Trim(name, "abcdefghijklmnopqrstuvwxyz_") != "" || !strings.Contains("&"+query, "&"+name+"=") {
			return badURL(a.scheme)
		}
	}
	return errs.Invalid("Redis URL with scheme %q has an unknown parameter: %s (use the URL parameters of go-redis, such as read_timeout)", a.scheme, list)
}
