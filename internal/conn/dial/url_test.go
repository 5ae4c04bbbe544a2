package dial

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

func mustParse(t *testing.T, text string) *URL {
	t.Helper()
	u, err := ParseURL(text)
	require.NoError(t, err, "%q", text)
	return u
}

// destination describes where a URL leads.
func destination(u *URL) string {
	return fmt.Sprintf("%s tls=%t %s db=%d", u.Topology, u.UseTLS, strings.Join(u.Options.Addrs, " "), u.Options.DB)
}

var accepted = map[string]string{
	"redis://":                                "single tls=false localhost:6379 db=0",
	"redis://:6380/2":                         "single tls=false localhost:6380 db=2",
	"redis://:p@ss@db:6380":                   "single tls=false db:6380 db=0",
	"redis://default@db/":                     "single tls=false db:6379 db=0",
	"redis://db/1?db=2":                       "single tls=false db:6379 db=2",
	"redis://db/3?db=3":                       "single tls=false db:6379 db=3",
	"redis://db:1?client_name=a@b":            "single tls=false db:1 db=0",
	"REDISS://[::1]":                          "single tls=true [::1]:6379 db=0",
	"redis://[fe80::1%25eth0]:1":              "single tls=false [fe80::1%eth0]:1 db=0",
	"valkey://db":                             "single tls=false db:6379 db=0",
	"valkeys+cluster://a,b:2?addr=c:3":        "cluster tls=true a:6379 b:2 c:3 db=0",
	"redis+cluster://h/3":                     "cluster tls=false h:6379 db=3",
	"redis+cluster://:1,:2":                   "cluster tls=false localhost:1 localhost:2 db=0",
	"redis+sentinel://a:1, b:2?master=m":      "sentinel tls=false a:1 b:2 db=0",
	"redis+sentinel://a ,[::1]?master_name=m": "sentinel tls=false a:26379 [::1]:26379 db=0",
	"unix:///run/redis@main/a%20b.sock?db=2":  "unix tls=false /run/redis@main/a b.sock db=2",
	"unix://u:p@localhost/tmp/s":              "unix tls=false /tmp/s db=0",

	"redis://db?context_timeout_enabled=false": "single tls=false db:6379 db=0",
}

func TestURLLeadsWhereItSays(t *testing.T) {
	for text, want := range accepted {
		clean := mustParse(t, text)
		require.Equal(t, want, destination(clean), text)
		for _, form := range []string{"%s\n", "%s\r\n", "  %s\t", `"%s"`, "'%s'\n", "\uFEFF%s", "\uFEFF\" %s \"\r\n"} {
			require.Equal(t, clean, mustParse(t, fmt.Sprintf(form, text)))
		}
	}
}

// In these URLs, "secret" is a password or may be part of one.
var refused = map[string]string{
	"redis://:secret@db:6379 # secret":                     "may end in a comment",
	"redis://:${secret}@db":                                "an unexpanded variable",
	"redis://${secret}:6379":                               "an unexpanded variable",
	"redis://:#secret@db:6380":                             "escape special characters of the password",
	"redis://:123#secret@db":                               "escape special characters of the password",
	"redis://:/secret@db":                                  "escape special characters of the password",
	"redis+cluster://u:123/secret@db":                      "escape special characters of the password",
	"redis://:?secret=1&a=@db":                             "escape special characters of the password",
	"redis://:1?client_name=secret@db":                     "escape special characters of the password",
	"redis://:secret%@db":                                  "escape special characters of the password",
	"unix://:a@/secret@/tmp/s":                             "escape special characters of the password",
	"redis://:sec\nret@db":                                 "line break",
	"redis://secret@db":                                    "a user but no password",
	"redis://user:secret":                                  "invalid host or port",
	"redis://::1":                                          "IPv6 address in brackets",
	"redis://[secret]":                                     "invalid IPv6 address",
	"redis://db:65536":                                     "port outside",
	"redis+cluster://a,":                                   "extra comma",
	"redis://a?addr=b:1":                                   "several hosts",
	"unix://tmp/redis.sock":                                "relative path",
	"redis://db/-1":                                        "database as a number",
	"redis+cluster://db/secret":                            "database as a number",
	"redis://:a@db?password=secret":                        "sets password twice",
	"redis://db?client_name=a;db=2":                        "separate them with &",
	"redis://db?db=%zz":                                    "invalid escape",
	"redis://db?password=a&secret":                         "without a value",
	"redis://db?password=a&secret=b":                       "unknown parameter after a password",
	"redis://:secret@db?read_timeout=5sec":                 "invalid read_timeout: write a duration such as 5s",
	"redis://db?ssl=true":                                  "ssl (for TLS, use the scheme rediss://",
	"redis+cluster://db?useTLS=1":                          "rediss+cluster://",
	"rediss://db?ssl_ca_certs=ca.pem":                      "tls_ca_file",
	"redis://db?password=secret&ssl=true":                  "rediss://",
	"redis://db?pool_size=-1":                              "invalid pool_size: write a whole number from 0",
	"redis://db?pool_size=3000000000":                      "invalid pool_size",
	"redis://db?pool_fifo=secret":                          "invalid pool_fifo: write true or false",
	"redis://db?master=m":                                  "needs the scheme redis+sentinel",
	"redis://db?skip_verify=true":                          "scheme without TLS",
	"redis+sentinel://a?master=m&max_redirects=1":          "needs the scheme redis+cluster",
	"redis+sentinel://a?master=m&sentinel_username=secret": "no sentinel_password",
}

func TestErrorsNameTheCauseButNoSecret(t *testing.T) {
	for text, want := range refused {
		_, err := ParseURL(text)
		require.ErrorIs(t, err, errs.ErrInvalid, text)
		require.ErrorContains(t, err, want, text)
		require.NotContains(t, err.Error(), "secret", text)
		require.NotContains(t, err.Error(), "%!", text)
	}
}

func TestPasswordInTheValueOfMasterOrATLSParameterIsRefused(t *testing.T) {
	for _, name := range []string{"master", "tls_ca_file", "tls_cert_file", "tls_key_file", "tls_server_name", "tls_verify_node_host"} {
		for _, separator := range []string{"?", ",", " ", ", ", "%26", `\u0026`, "/", "", "?db=1?"} {
			for _, password := range []string{"password=secret", "sentinel_password=secret", "Password%3Dsecret", "password=a@secret", "password=a&secret=b"} {
				text := "rediss+sentinel://h?" + name + "=v" + separator + password + "&master=m"
				_, err := ParseURL(text)
				require.ErrorIs(t, err, errs.ErrInvalid, text)
				require.ErrorContains(t, err, "value of "+name, text)
				require.ErrorContains(t, err, "&", text)
				require.NotContains(t, err.Error(), "secret", text)
			}
		}
	}
}

func TestOtherValuesMayContainAPasswordParameter(t *testing.T) {
	const value = "v?password=x"
	o := mustParse(t, "redis://h?client_name="+value+"&identity_suffix="+value+"&username="+value+"&password="+value).Options
	require.Equal(t, []string{value, value, value, value}, []string{o.ClientName, o.IdentitySuffix, o.Username, o.Password})

	file := filepath.Join(t.TempDir(), "cn=a,password=none.pem")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.Equal(t, file, mustParse(t, "rediss://h?tls_key_file="+url.QueryEscape(file)).TLS.KeyFile)
}

var topologies = []string{"rediss://h:1?", "rediss+cluster://h:1?", "rediss+sentinel://h:1?master=m&"}

func TestParametersMeanTheSameInEveryTopology(t *testing.T) {
	for name, p := range new(URL).parameters() {
		if p.only != "" || slices.Contains(replicaReads, name) {
			continue
		}
		for _, value := range []string{"", "0", "2", "-1", "true", "false", "5s", "5sec"} {
			want, wantErr := ParseURL(topologies[0] + name + "=" + value)
			for _, prefix := range topologies[1:] {
				got, err := ParseURL(prefix + name + "=" + value)
				require.Equal(t, wantErr, err, "%s%s=%s", prefix, name, value)
				if err == nil {
					got.Topology, got.Options.MasterName = Single, ""
					require.Equal(t, want, got, "%s%s=%s", prefix, name, value)
				}
			}
		}
	}
}

var replicaReads = []string{"read_only", "route_by_latency", "route_randomly"}

func TestOnlyAClusterReadsFromReplicas(t *testing.T) {
	for _, prefix := range topologies {
		for _, name := range replicaReads {
			_, err := ParseURL(prefix + name + "=true")
			if strings.Contains(prefix, "cluster") {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, name+": only a cluster client")
			}
			require.Equal(t, mustParse(t, prefix), mustParse(t, prefix+name+"=false"))
		}
		mustParse(t, prefix+"use_disconnected_replicas=true&route_by_latency_tolerance=1ms&replica_only=false")
		_, err := ParseURL(prefix + "replica_only=true")
		require.ErrorContains(t, err, "replica_only: it would send all commands to replicas")
	}
}

// The names come from the source of go-redis, so a new version shows what it has added.
func TestEveryParameterOfGoRedisIsKnown(t *testing.T) {
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-f", "{{.Dir}}", "github.com/redis/go-redis/v9").Output()
	require.NoError(t, err)
	for file, prefix := range map[string]string{"options.go": topologies[0], "osscluster.go": topologies[1], "sentinel.go": topologies[2]} {
		source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), file))
		require.NoError(t, err)
		names := regexp.MustCompile(`\bq\.\w+\("(\w+)"`).FindAllSubmatch(source, -1)
		require.Greater(t, len(names), 25, file)
		for _, name := range names {
			if _, err := ParseURL(prefix + string(name[1]) + "=1"); err != nil {
				assert.NotContains(t, err.Error(), "unknown parameter", file)
				assert.NotContains(t, err.Error(), "needs the scheme", file)
			}
		}
	}
}

func TestUserWithAnEmptyPassword(t *testing.T) {
	require.True(t, mustParse(t, "redis://app@h:1?auth_empty_password=true").Options.AuthEmptyPassword)
	require.True(t, mustParse(t, topologies[2]+"sentinel_username=app&sentinel_auth_empty_password=true").Options.SentinelAuthEmptyPassword)
}

// Whatever both parsers accept sets the same fields.
func TestParametersMatchGoRedis(t *testing.T) {
	compared := make(map[string]bool)
	for name := range new(URL).parameters() {
		for _, value := range []string{"0", "1", "2", "-1", "1500ms"} {
			// Since 9.24 go-redis parses these too. Here the first means the default delay, and the second is always on.
			if name == "dialer_retry_timeout" && value == "0" || name == "context_timeout_enabled" {
				continue
			}
			query := "h:1?" + name + "=" + value
			if name == "conn_max_lifetime_jitter" {
				query += "&conn_max_lifetime=1"
			}
			if want, err := redis.ParseURL("redis://" + query); err == nil {
				if u, err := ParseURL("redis://" + query); err == nil {
					got := u.Options.Simple()
					got.Network = "tcp"
					require.Equal(t, want, got, query)
					compared[name] = true
				}
			}
			if want, err := redis.ParseClusterURL("redis://" + query); err == nil {
				if u, err := ParseURL("redis+cluster://" + query); err == nil {
					require.Equal(t, want, u.Options.Cluster(), query)
					compared[name] = true
				}
			}
		}
	}
	require.GreaterOrEqual(t, len(compared), 28)
}

// requireWrittenAddress puts a password into a URL, escaped and as it is. The first must work. The second must lead
// to the same servers, or give an error that doesn't depend on the password's letters.
func requireWrittenAddress(t *testing.T, scheme, user, password string, addrs []string, db int) {
	t.Helper()
	rest := "@" + strings.Join(addrs, ",") + "/" + strconv.Itoa(db)
	if strings.HasSuffix(scheme, "sentinel") {
		rest += "?master=m"
	}
	u := mustParse(t, scheme+"://"+url.UserPassword(user, password).String()+rest)
	require.Equal(t, addrs, u.Options.Addrs)
	require.Equal(t, db, u.Options.DB)
	require.Equal(t, []string{user, password}, []string{u.Options.Username, u.Options.Password})

	text := scheme + "://" + user + ":" + password + rest
	raw, err := ParseURL(text)
	if err != nil {
		require.ErrorIs(t, err, errs.ErrInvalid)
		require.NotContains(t, err.Error(), "Z", "%q", text)
		return
	}
	// With a parameter's name in the password, the text is also a valid URL of another host.
	for name := range u.parameters() {
		if strings.Contains(password, "?") && strings.Contains(password, name+"=") {
			return
		}
	}
	require.Equal(t, destination(u), destination(raw), "%q", text)
}

func TestAddressIsTheOneWritten(t *testing.T) {
	r := rand.New(rand.NewPCG(27, 1))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	for range 10_000 {
		scheme := pick("redis", "rediss", "valkey", "REDIS") + pick("", "+cluster", "+sentinel")
		var password strings.Builder
		for range 1 + r.IntN(6) {
			password.WriteString(pick("Z", "Z", "1", "63", "#", "/", "?", "@", ":", ",", "&", "=", ";", "%", "%41", "+", " ", "[", "]", `"`, "\n", "é", "\xff", "://"))
		}
		var addrs []string
		for len(addrs) == 0 || (strings.Contains(scheme, "+") && r.IntN(2) == 0) {
			addrs = append(addrs, net.JoinHostPort(pick("db", "a-1.example", "my_db", "192.0.2.1", "2001:db8::1"), strconv.Itoa(1+r.IntN(65535))))
		}
		requireWrittenAddress(t, scheme, pick("", "app"), password.String(), addrs, r.IntN(16))
	}
}

// No text makes ParseURL panic. As a URL, it leads where net/url says. As a password, it doesn't change the address.
func FuzzParse(f *testing.F) {
	for _, table := range []map[string]string{accepted, refused} {
		for text := range table {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		requireWrittenAddress(t, "redis+cluster", "", text, []string{"a:1", "b:2"}, 3)
		u, err := ParseURL(text)
		if err != nil {
			require.ErrorIs(t, err, errs.ErrInvalid)
			return
		}
		std, err := url.Parse(text)
		if err != nil || u.Topology != Single || std.Hostname() == "" {
			return
		}
		host, port, err := net.SplitHostPort(u.Options.Addrs[0])
		require.NoError(t, err)
		require.Equal(t, std.Hostname(), host)
		require.Contains(t, []string{port, ""}, std.Port())
	})
}
