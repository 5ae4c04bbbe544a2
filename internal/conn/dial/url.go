package dial

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Every part of a URL takes effect or causes an error. The parsers of go-redis aren't used, because they ignore
// some parts, accept different parameters for each topology, and quote the password in their errors.
//
// An error quotes no credentials, host, path or parameter value: a mistyped URL can put a password in any of them.

// Topology is the kind of deployment that a URL names.
type Topology string

// The topologies. Their values appear in error texts.
const (
	Single   Topology = "single"
	Socket   Topology = "unix"
	Sentinel Topology = "sentinel"
	Cluster  Topology = "cluster"
)

// URL is a parsed Redis URL.
type URL struct {
	Topology Topology
	// Options has the addresses, credentials, database and go-redis parameters. For a Socket, the only address is
	// the path.
	Options redis.UniversalOptions
	// UseTLS reports whether the scheme asks for TLS. Otherwise TLS is zero.
	UseTLS bool
	TLS    TLS
	// LongDelays are the timeouts and backoffs that have no unit, and were probably meant in milliseconds.
	LongDelays []Delay
}

// TLS holds the TLS parameters of a URL.
type TLS struct {
	CAFile, CertFile, KeyFile, ServerName string
	SkipVerify, VerifyNodeHost            bool
}

const (
	forms = "write redis://host:6379/0, rediss://…, unix://…, redis+sentinel://… or redis+cluster://…"
	// escapeAdvice always has its second part, and quotes nothing, because a password can look like a comment or a variable.
	escapeAdvice = "escape special characters of the password, such as %23 for #, %2F for /, %3F for ?, %40 for @ and %25 for %; " +
		"or the URL may end in a comment, or contain an unexpanded variable"
)

func invalid(format string, args ...any) error { return errs.Invalid("Redis URL "+format, args...) }

// ParseURL parses a Redis URL. Its errors match errs.ErrInvalid.
func ParseURL(text string) (*URL, error) {
	text = strings.Clone(text) // the URL keeps parts of it
	scheme, rest, ok := strings.Cut(trim(text), "://")
	if !ok {
		return nil, invalid("has no scheme: %s", forms)
	}
	u := new(URL)
	if err := u.setScheme(strings.ToLower(scheme)); err != nil {
		return nil, err
	}
	switch {
	case strings.ContainsFunc(rest, unicode.IsControl):
		return nil, invalid("contains a line break or another control character: remove it")
	case strings.Contains(rest, "#"):
		return nil, invalid("contains a #, which would cut off the rest: %s", escapeAdvice)
	}
	end := strings.IndexAny(rest+"/", "/?")
	authority, tail := rest[:end], rest[end:]
	// A later @ is valid in a parameter or a socket's path. It may also end a password with an unescaped / or ?,
	// which no error may describe, and which must not be taken for a port on localhost.
	lateAt := strings.Contains(tail, "@")
	err := u.setParts(authority, tail)
	if errors.As(err, new(missingSeparatorError)) { // it explains the @
		return nil, err
	}
	if lateAt && (err != nil || u.mayEndPassword(authority, tail)) {
		return nil, invalid("can't be read, and has an @ after a / or ?: %s", escapeAdvice)
	}
	if err != nil {
		return nil, err
	}
	return u, nil
}

// trim removes what files and shells leave around a value: white space, a byte order mark and pairs of quotes.
func trim(text string) string {
	for {
		text = strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' })
		last := len(text) - 1
		if last < 1 || text[0] != text[last] || (text[0] != '"' && text[0] != '\'') {
			return text
		}
		text = text[1:last]
	}
}

// mayEndPassword reports whether the @ in the tail of a valid URL is more likely to end a password.
func (u *URL) mayEndPassword(authority, tail string) bool {
	if u.Topology == Socket {
		return authority != "" && strings.Contains(tail, "@/")
	}
	return strings.HasPrefix(authority[strings.LastIndexByte(authority, '@')+1:], ":")
}

var tcpScheme = regexp.MustCompile(`^(?:redis|valkey)(s?)(?:\+(sentinel|cluster))?$`)

func (u *URL) setScheme(scheme string) error {
	const supported = "supported schemes are redis, rediss, unix, redis+sentinel, rediss+sentinel, redis+cluster and " +
		"rediss+cluster, also with valkey in place of redis"
	switch match := tcpScheme.FindStringSubmatch(scheme); {
	case match != nil:
		u.UseTLS, u.Topology = match[1] != "", cmp.Or(Topology(match[2]), Single)
	case scheme == "unix":
		u.Topology = Socket
	case strings.Trim(scheme, "abcdefghijklmnopqrstuvwxyz+") != "": // may be part of a password
		return invalid("has no valid scheme: %s", forms)
	default:
		return invalid("has scheme %q: %s", scheme, supported)
	}
	return nil
}

// setParts parses what follows the scheme. tail is the path and the query.
func (u *URL) setParts(authority, tail string) error {
	at := strings.LastIndexByte(authority, '@')
	hosts := authority[at+1:]
	path, query, _ := strings.Cut(tail, "?")
	given, err := parseCredentials(authority[:at+1])
	if err != nil {
		return err
	}
	if u.Topology == Socket {
		err = u.setSocket(hosts, path)
	} else {
		err = u.setHosts(hosts)
		given = append(given, setting{name: "db", value: strings.Trim(path, "/")})
	}
	if err != nil {
		return err
	}
	parameters, err := parseQuery(query)
	if err != nil {
		return err
	}
	if err := u.apply(append(given, parameters...)); err != nil {
		return err
	}
	return u.check()
}

// parseCredentials parses "user:password@", or an empty string.
func parseCredentials(text string) ([]setting, error) {
	parsed, err := url.Parse("redis://" + text + "host")
	if err != nil {
		return nil, invalid("has a user or password that can't be read: %s", escapeAdvice)
	}
	password, _ := parsed.User.Password()
	return []setting{{name: "username", value: parsed.User.Username()}, {name: "password", value: password}}, nil
}

func (u *URL) setSocket(host, path string) error {
	path, err := url.PathUnescape(path)
	switch {
	case host != "" && host != "localhost":
		return invalid("for a socket has a host or a relative path: write unix://[user:password@]/path/to/socket")
	case err != nil:
		return invalid("has an invalid escape in the socket's path: write %%25 for %%")
	case strings.TrimSpace(path) == "":
		return invalid("names no socket: write unix://[user:password@]/path/to/socket")
	}
	u.Options.Addrs = []string{path}
	return nil
}

func (u *URL) setHosts(list string) error {
	for host := range strings.SplitSeq(list, ",") {
		if err := u.addHost(host); err != nil {
			return err
		}
	}
	return nil
}

// hostAndPort matches an IPv6 address in brackets or a name, and then a port. Each may be missing.
var hostAndPort = regexp.MustCompile(`^(?:\[([^\]]+)\]|([\w.-]*))(?::(\d*))?$`)

// addHost adds host[:port] to the addresses.
func (u *URL) addHost(text string) error {
	const advice = "write [user:password@]host:port, with an IPv6 address in brackets"
	text = strings.TrimSpace(text)
	if text == "" && len(u.Options.Addrs) > 0 {
		return invalid("has an empty entry in its list of hosts: remove the extra comma")
	}
	match := hostAndPort.FindStringSubmatch(text)
	if match == nil {
		return invalid("has an invalid host or port: %s; or the URL may contain an unexpanded variable", advice)
	}
	host := cmp.Or(match[2], "localhost")
	if match[1] != "" {
		host = strings.Replace(match[1], "%25", "%", 1) // precedes a zone, which may have no further escape
		if ip, err := netip.ParseAddr(host); err != nil || !ip.Is6() || strings.Contains(ip.Zone(), "%") {
			return invalid("has an invalid IPv6 address: %s", advice)
		}
	}
	port := cmp.Or(match[3], "6379")
	if u.Topology == Sentinel {
		port = cmp.Or(match[3], "26379")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return invalid("has a port outside 1 to 65535: %s", advice)
	}
	u.Options.Addrs = append(u.Options.Addrs, net.JoinHostPort(host, port))
	return nil
}

// check rejects parts that are valid alone, but not together.
func (u *URL) check() error {
	o, scheme := &u.Options, "redis"
	if u.UseTLS {
		scheme = "rediss"
	}
	// go-redis doesn't authenticate without a password, so the connection would belong to the default user.
	ignored := func(user, password string) bool { return user != "" && user != "default" && password == "" }
	switch {
	case len(o.Addrs) > 1 && (u.Topology == Single || u.Topology == Socket):
		return invalid("names several hosts: write %s+cluster://h1,h2, or %[1]s+sentinel://h1,h2/0?master=name", scheme)
	case !u.UseTLS && u.TLS != (TLS{}):
		return invalid("has TLS parameters, but a scheme without TLS: write rediss://, rediss+sentinel:// or rediss+cluster://")
	case u.Topology == Sentinel && o.MasterName == "":
		return invalid("for sentinel names no master: append ?master=<name>")
	case ignored(o.Username, o.Password) && !o.AuthEmptyPassword:
		return invalid("has a user but no password: write user:password@host, or :password@host for the default user")
	case ignored(o.SentinelUsername, o.SentinelPassword) && !o.SentinelAuthEmptyPassword:
		return invalid("has sentinel_username but no sentinel_password: set both")
	}
	return nil
}
