package holdfast

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	neturl "net/url"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Open returns a Client with its own go-redis client, which [Client.Close] closes. It doesn't contact Redis.
// The URL has one of these forms:
//
//	redis://[user:password@]host:port/db
//	redis+sentinel://[user:password@]h1[:p1],h2[:p2]/db?master=name
//	redis+cluster://[user:password@]h1[:p1],h2[:p2]
//	unix://[user:password@]/path/to/socket?db=n
//
// The user and password are for Redis itself. Use the parameters sentinel_username and sentinel_password if the
// sentinels require credentials. The default port is 6379 for Redis and 26379 for sentinels.
//
// Every form accepts the URL parameters of go-redis, such as read_timeout and pool_size. dial_timeout defaults to
// the command timeout (see [WithCommandTimeout]). read_timeout defaults to half of that, which leaves time for a
// retry, but to at least 500 ms. context_timeout_enabled is always on.
//
// Closing a connection discards its unsent data, so a command whose packets were lost can't run later.
//
// For TLS, use the scheme rediss, rediss+sentinel or rediss+cluster. These parameters then apply:
//
//   - tls_ca_file is a PEM file of root certificates that replace the system's. Open reads the roots once.
//   - tls_cert_file and tls_key_file are the client's certificate and key. They are reloaded for each connection.
//   - tls_server_name is the name that server certificates must match. The default is the host being dialed.
//
// For other TLS settings, create a go-redis client with a TLSConfig and pass it to [New].
//
// Open returns [ErrInvalid] if the URL or an option is invalid. The error never contains the password.
func Open(url string, opts ...Option) (*Client, error) {
	set, err := parseOptions(opts)
	if err != nil {
		return nil, err
	}
	rdb, err := dial(url, set.connDefaults())
	if err != nil {
		return nil, err
	}
	if err := set.checkReplicas(rdb); err != nil {
		return nil, errors.Join(err, rdb.Close())
	}
	return newClient(rdb, rdb, set), nil
}

// Dial returns a go-redis client for a URL of the form that [Open] accepts. It doesn't contact Redis. Use it if you
// also need Redis for your own commands: pass the result to [New], and close it after the holdfast client.
//
// Unlike in Open, dial_timeout and read_timeout have the defaults of go-redis, 5 s each.
//
// ContextTimeoutEnabled is set, and applies to your commands too. When the deadline of its context passes, even a
// blocking command returns and its connection is closed. The command may still run on the server.
//
// Dial returns [ErrInvalid] if the URL is invalid.
func Dial(url string) (redis.UniversalClient, error) { return dial(url, connDefaults{}) }

// connDefaults holds the defaults for settings that the URL omits. A zero timeout means the default of go-redis.
type connDefaults struct {
	dial, read time.Duration
	name       string // shown by CLIENT LIST
}

// setName sets the name of a new connection. It ignores a rejection, because the name is optional.
func (c connDefaults) setName(ctx context.Context, conn *redis.Conn) error {
	if c.name == "" {
		return nil
	}
	err := conn.ClientSetName(ctx, c.name).Err()
	if _, rejected := errors.AsType[redis.Error](err); rejected {
		return nil
	}
	return err // a delayed reply could be mistaken for that of the next command
}

// minReadTimeout keeps a short command timeout from closing connections to a busy server.
const minReadTimeout = 500 * time.Millisecond

// connDefaults returns the connection defaults for these settings.
func (s *settings) connDefaults() connDefaults {
	read := max(s.CommandTimeout/2, minReadTimeout)
	if s.replicas.N > 0 { // WAIT may block for its whole timeout
		read = max(read, s.replicas.Timeout+minReadTimeout)
	}
	return connDefaults{s.CommandTimeout, read, s.label}
}

// dial is Dial with the given defaults.
func dial(url string, c connDefaults) (redis.UniversalClient, error) {
	a, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	if a.query.Get("client_name") != "" { // go-redis sets that name itself
		c.name = ""
	}
	// Dial once per command. The runner retries commands itself, and the five attempts of go-redis would outlast
	// any caller.
	const attempts = 1
	switch a.topology {
	case "sentinel":
		o, err := a.sentinelOptions()
		if err != nil {
			return nil, err
		}
		if o.Dialer, err = a.dialer(o.TLSConfig); err != nil {
			return nil, err
		}
		o.DialerRetries = cmp.Or(o.DialerRetries, attempts)
		o.DialTimeout = cmp.Or(o.DialTimeout, c.dial)
		o.ReadTimeout = cmp.Or(o.ReadTimeout, c.read)
		o.ContextTimeoutEnabled = true
		o.OnConnect = c.setName
		rdb := redis.NewFailoverClient(o)
		rdb.AddHook(script.MasterNameHook(o.MasterName))
		return rdb, nil
	case "cluster":
		o, err := redis.ParseClusterURL(a.forGoRedis())
		if err != nil {
			return nil, a.parseError(err)
		}
		if o.Dialer, err = a.dialer(o.TLSConfig); err != nil {
			return nil, err
		}
		o.DialerRetries = cmp.Or(o.DialerRetries, attempts)
		o.DialTimeout = cmp.Or(o.DialTimeout, c.dial)
		o.ReadTimeout = cmp.Or(o.ReadTimeout, c.read)
		o.ContextTimeoutEnabled = true
		o.OnConnect = c.setName
		return redis.NewClusterClient(o), nil
	}
	if a.tls != (tlsFiles{}) { // otherwise go-redis gets the URL unchanged, and rejects empty tls_ parameters
		url = a.forGoRedis()
	}
	o, err := redis.ParseURL(url)
	if err != nil {
		return nil, a.parseError(err)
	}
	if o.Dialer, err = a.dialer(o.TLSConfig); err != nil {
		return nil, err
	}
	o.DialerRetries = cmp.Or(o.DialerRetries, attempts)
	o.DialTimeout = cmp.Or(o.DialTimeout, c.dial)
	o.ReadTimeout = cmp.Or(o.ReadTimeout, c.read)
	o.ContextTimeoutEnabled = true
	o.OnConnect = c.setName
	return redis.NewClient(o), nil
}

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

// dialer returns the dial function for the URL. cfg is the TLS configuration that go-redis derived from the scheme,
// or nil without TLS. The default dialer of go-redis ignores the context during the handshake, and its connections
// keep sending after they are closed.
func (a *address) dialer(cfg *tls.Config) (func(ctx context.Context, network, addr string) (net.Conn, error), error) {
	switch {
	case cfg == nil && a.tls == (tlsFiles{}):
		return connectPlain, nil
	case cfg == nil:
		return nil, errs.Invalid("Redis URL has tls_ parameters, but a scheme without TLS: write rediss://, rediss+sentinel:// or rediss+cluster://")
	case a.topology != "", a.tls.serverName != "": // go-redis would verify every server against the first host's name
		cfg.ServerName = a.tls.serverName
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return connectTLS(ctx, cfg, network, addr)
	}, a.tls.load(cfg)
}

// keepAlive matches the settings of the default dialer of go-redis.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 5 * time.Second, Count: 3}

// connectPlain opens a connection without TLS that discards unsent data when it is closed. Otherwise the kernel
// would retransmit for 15 minutes, and a command could run long after its call had failed.
func connectPlain(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok { // a Unix socket loses no packets
		if err := tcp.SetLinger(0); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}

// connectTLS opens a TLS connection. It verifies cfg.ServerName, or the host if that is empty. go-redis limits ctx
// to its DialTimeout. Failures are dial errors, which show that no command was sent.
func connectTLS(ctx context.Context, cfg *tls.Config, network, addr string) (net.Conn, error) {
	plain, err := connectPlain(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if cfg.ServerName == "" {
		cfg = cfg.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(addr) // the dialer has already parsed addr
	}
	conn := tls.Client(plain, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close() // the handshake error matters more
		if errors.Is(err, context.DeadlineExceeded) {
			err = os.ErrDeadlineExceeded // must not look like the caller's context error
		}
		return nil, &net.OpError{Op: "dial", Net: network, Addr: plain.RemoteAddr(), Err: fmt.Errorf("TLS handshake: %w", err)}
	}
	return conn, nil
}

// load reads the certificates into cfg.
func (f tlsFiles) load(cfg *tls.Config) error {
	if f.ca != "" {
		pem, err := os.ReadFile(f.ca)
		if err != nil {
			return errs.Invalid("tls_ca_file can't be read: %v", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return errs.Invalid("tls_ca_file %q has no certificate in PEM form", f.ca)
		}
	} else if !cfg.InsecureSkipVerify {
		// Load the roots now. Otherwise the first handshake reads hundreds of files within a command's timeout.
		_, _ = x509.SystemCertPool() // Go caches the result, and a handshake reports the error
	}
	switch {
	case f.cert == "" && f.key == "":
		return nil
	case f.cert == "" || f.key == "":
		return errs.Invalid("tls_cert_file and tls_key_file must be set together")
	}
	// Reload the pair for every connection, because certificates are often short-lived.
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(f.cert, f.key)
		if err != nil {
			return nil, errs.Invalid("tls_cert_file %q and tls_key_file %q are not a valid key pair: %v", f.cert, f.key, err)
		}
		return &pair, nil
	}
	_, err := cfg.GetClientCertificate(nil)
	return err
}
