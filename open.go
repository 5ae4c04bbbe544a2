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

// Open makes a client with a connection of its own, which Close closes. Forms
// of url:
//
//	redis://[user:password@]host:port/db            rediss:// with TLS
//	unix://[user:password@]/path/to/socket?db=n
//	redis+sentinel://[user:password@]h1[:p1],h2[:p2]/db?master=name   rediss+sentinel://
//	redis+cluster://[user:password@]h1[:p1],h2[:p2]     rediss+cluster://
//
// User and password are those of Redis; where the sentinels have their own, they
// go into sentinel_username and sentinel_password. Ports default to 6379, those
// of sentinels to 26379. Query parameters of go-redis' URLs (read_timeout, pool_size, …) work in all
// of them; dial_timeout defaults to the command timeout (WithCommandTimeout), read_timeout to
// half of it, so that there is time for a second try. (context_timeout_enabled is always on.)
//
// A connection that is closed drops what it still had to send: a command whose packets
// were lost doesn't run later.
//
// With TLS, servers are trusted by the system's roots, or by those of the PEM file
// tls_ca_file alone; Open reads them. tls_cert_file and tls_key_file are the client's own certificate
// and key, which are read again for every connection. A server has to have a
// certificate for the host it is reached by, or for tls_server_name. (For anything
// else set go-redis' TLSConfig, and give its client to New.)
//
// Errors: ErrInvalid, which never shows the password. Nothing is sent.
func Open(url string, opts ...Option) (*Client, error) {
	set, err := collect(opts)
	if err != nil {
		return nil, err
	}
	rdb, err := dial(url, set.connection())
	if err != nil {
		return nil, err
	}
	if err := set.checkReplicas(rdb); err != nil {
		return nil, errors.Join(err, rdb.Close())
	}
	return newClient(rdb, rdb, set), nil
}

// Dial makes the go-redis client that Open would use, for callers who need both:
// give it to New, and close it after the holdfast client. Where the URL doesn't say
// dial_timeout and read_timeout they are go-redis' own, 5 s each. It has ContextTimeoutEnabled, which
// counts for your own commands, too: at the deadline of its context a command gives up, also a
// blocking one, and its connection is closed; it may still run. Errors: ErrInvalid.
// Nothing is sent.
func Dial(url string) (redis.UniversalClient, error) { return dial(url, connection{}) }

// connection is what connections have where the URL doesn't say. Zero timeouts: go-redis' own.
type connection struct {
	dial, read time.Duration
	name       string // shown by CLIENT LIST
}

// greet tells a new connection's name. A user who may not do that can work all the same.
func (c connection) greet(ctx context.Context, conn *redis.Conn) error {
	if c.name == "" {
		return nil
	}
	err := conn.ClientSetName(ctx, c.name).Err()
	if _, refused := errors.AsType[redis.Error](err); refused {
		return nil
	}
	return err // its answer may still come, and be taken for that to the next command
}

// shortestRead keeps a short command timeout from ending connections to a busy server.
const shortestRead = 500 * time.Millisecond

// connection is what suits a client with these settings.
func (s *settings) connection() connection {
	read := max(s.CommandTimeout/2, shortestRead)
	if s.replicas.N > 0 { // their answer may take as long
		read = max(read, s.replicas.Timeout+shortestRead)
	}
	return connection{s.CommandTimeout, read, s.label}
}

// dial is Dial with other defaults.
func dial(url string, c connection) (redis.UniversalClient, error) {
	a, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	if a.query.Get("client_name") != "" { // go-redis tells that one
		c.name = ""
	}
	// go-redis tries to connect once for a command: it is sent again here, and five times would be
	// longer than anybody waits.
	const tries = 1
	switch a.topology {
	case "sentinel":
		o, err := a.sentinelOptions()
		if err != nil {
			return nil, err
		}
		if o.Dialer, err = a.dialer(o.TLSConfig); err != nil {
			return nil, err
		}
		o.DialerRetries, o.DialTimeout, o.ReadTimeout = cmp.Or(o.DialerRetries, tries), cmp.Or(o.DialTimeout, c.dial), cmp.Or(o.ReadTimeout, c.read)
		o.ContextTimeoutEnabled, o.OnConnect = true, c.greet
		rdb := redis.NewFailoverClient(o)
		rdb.AddHook(script.MasterNameHook(o.MasterName))
		return rdb, nil
	case "cluster":
		o, err := redis.ParseClusterURL(a.forGoRedis())
		if err != nil {
			return nil, a.unreadable(err)
		}
		if o.Dialer, err = a.dialer(o.TLSConfig); err != nil {
			return nil, err
		}
		o.DialerRetries, o.DialTimeout, o.ReadTimeout = cmp.Or(o.DialerRetries, tries), cmp.Or(o.DialTimeout, c.dial), cmp.Or(o.ReadTimeout, c.read)
		o.ContextTimeoutEnabled, o.OnConnect = true, c.greet
		return redis.NewClusterClient(o), nil
	}
	if a.tls != (tlsFiles{}) { // else go-redis gets it as it is, and refuses tls_ parameters that are empty
		url = a.forGoRedis()
	}
	o, err := redis.ParseURL(url)
	if err != nil {
		return nil, a.unreadable(err)
	}
	if o.Dialer, err = a.dialer(o.TLSConfig); err != nil {
		return nil, err
	}
	o.DialerRetries, o.DialTimeout, o.ReadTimeout = cmp.Or(o.DialerRetries, tries), cmp.Or(o.DialTimeout, c.dial), cmp.Or(o.ReadTimeout, c.read)
	o.ContextTimeoutEnabled, o.OnConnect = true, c.greet
	return redis.NewClient(o), nil
}

// address is a URL of Redis, taken apart.
type address struct {
	scheme, rest string        // before and behind "://", as they were written
	topology     string        // "sentinel" or "cluster"; empty for one server
	url          *neturl.URL   // with the first host only
	query        neturl.Values // for go-redis: with the further hosts, without what is in tls
	tls          tlsFiles
}

// tlsFiles are what a URL says of TLS besides its scheme.
type tlsFiles struct{ ca, cert, key, serverName string }

// defaultPorts are those of the topologies whose URLs may name several hosts.
var defaultPorts = map[string]string{"sentinel": "26379", "cluster": "6379"}

// parseURL takes a URL apart. The errors of net/url and go-redis quote it, password and all: none
// is passed on.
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
	user, hosts, path := rest[:start], strings.Split(rest[start:end], ","), rest[end:]
	isTCP, port := base == "redis" || base == "rediss", defaultPorts[topology]
	var further []string
	switch {
	case topology == "" && base != "unix" && len(hosts) > 1 && !strings.Contains(path, "@"): // with an @ they are a piece of the password
		return nil, errs.Invalid("Redis URL with scheme %q names several hosts: write %[1]s+cluster://h1,h2, or %[1]s+sentinel://h1,h2/0?master=name", scheme)
	case isTCP && port != "":
		for i, h := range hosts {
			if strings.LastIndexByte(h, ':') <= strings.LastIndexByte(h, ']') { // [::1] has colons of its own
				hosts[i] = h + ":" + port
			}
		}
		url, further = base+"://"+user+hosts[0]+path, hosts[1:]
	case topology != "" || !isTCP && base != "unix":
		return nil, errs.Invalid("Redis URL has scheme %q: supported schemes are redis, rediss, unix, redis+sentinel, rediss+sentinel, redis+cluster and rediss+cluster", scheme)
	}
	u, err := neturl.Parse(url)
	if err != nil {
		return nil, badURL(scheme)
	}
	a := &address{scheme: scheme, rest: rest, topology: topology, url: u, query: u.Query()}
	a.tls = tlsFiles{a.take("tls_ca_file"), a.take("tls_cert_file"), a.take("tls_key_file"), a.take("tls_server_name")}
	for _, h := range further {
		a.query.Add("addr", h)
	}
	return a, nil
}

// take takes a parameter off the query.
func (a *address) take(name string) string {
	defer a.query.Del(name)
	return a.query.Get(name)
}

// forGoRedis returns the URL in the form that go-redis reads.
func (a *address) forGoRedis() string {
	a.url.RawQuery = a.query.Encode()
	return a.url.String()
}

// sentinelOptions reads a URL for sentinel. Its user is that of Redis: go-redis would give it to the sentinels.
func (a *address) sentinelOptions() (*redis.FailoverOptions, error) {
	if a.query.Get("master") == "" {
		return nil, errs.Invalid("Redis URL for sentinel names no master: append ?master=<name>")
	}
	a.query["master_name"] = a.query["master"]
	a.query.Del("master")
	sentinelUser, sentinelPassword := a.take("sentinel_username"), a.take("sentinel_password")
	o, err := redis.ParseFailoverURL(a.forGoRedis())
	if err != nil {
		return nil, a.unreadable(err)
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

// unreadable is badURL, unless go-redis found a parameter that it doesn't know: then
// the error names that one. What may be a piece of a password, which was not
// escaped, is no name: behind such a one there is an @.
func (a *address) unreadable(err error) error {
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

// dialer returns what makes connections, as cfg and the URL say. go-redis has made cfg of the
// scheme; nil: without TLS. Its own dialer doesn't heed the context while it shakes hands, and its
// connections go on sending after they were closed.
func (a *address) dialer(cfg *tls.Config) (func(ctx context.Context, network, addr string) (net.Conn, error), error) {
	switch {
	case cfg == nil && a.tls == (tlsFiles{}):
		return connectPlain, nil
	case cfg == nil:
		return nil, errs.Invalid("Redis URL has tls_ parameters, but a scheme without TLS: write rediss://, rediss+sentinel:// or rediss+cluster://")
	case a.topology != "", a.tls.serverName != "": // of several servers go-redis would ask all for the name of the first
		cfg.ServerName = a.tls.serverName
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return connectTLS(ctx, cfg, network, addr)
	}, a.tls.load(cfg)
}

// keepAlive is what go-redis has its connections do.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 5 * time.Second, Count: 3}

// connectPlain makes one connection without TLS. What a closed connection still had to
// send is dropped: the kernel would go on for a quarter of an hour, and a command could
// run long after its caller was told that it hadn't.
func connectPlain(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok { // or a Unix socket, which loses nothing
		if err := tcp.SetLinger(0); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}

// connectTLS makes one connection with TLS, to a server with the name that cfg says, else the host's.
// go-redis bounds ctx by its DialTimeout. Its errors say that nothing has been sent.
func connectTLS(ctx context.Context, cfg *tls.Config, network, addr string) (net.Conn, error) {
	plain, err := connectPlain(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if cfg.ServerName == "" {
		cfg = cfg.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(addr) // the dialer has just read it
	}
	conn := tls.Client(plain, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close() // err is the reason
		if errors.Is(err, context.DeadlineExceeded) {
			err = os.ErrDeadlineExceeded // no context of the caller's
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
		// Else the first handshake reads them, hundreds of files, in the time of a command.
		_, _ = x509.SystemCertPool() // Go keeps the result: a handshake tells the error
	}
	switch {
	case f.cert == "" && f.key == "":
		return nil
	case f.cert == "" || f.key == "":
		return errs.Invalid("tls_cert_file and tls_key_file must be set together")
	}
	// Read anew for every connection: certificates are short-lived in many places.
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
