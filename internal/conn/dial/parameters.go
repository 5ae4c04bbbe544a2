package dial

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// setting is a parameter of the query, or a part of the URL that has an equivalent parameter.
type setting struct {
	name, value string
	// afterPassword means that it follows a password in the query, so it may be the tail of a password that contains &.
	// Never print it.
	afterPassword bool
}

// parameter describes the values of one parameter.
type parameter struct {
	set  func(value string) (valid bool)
	want string   // completes the sentence "Redis URL has an invalid <name>: "
	only Topology // empty if it applies to all
}

// aliases maps other names that go-redis accepts to those in the table.
var aliases = map[string]string{
	"idle_timeout":    "conn_max_idle_time",
	"max_conn_age":    "conn_max_lifetime",
	"master_name":     "master",
	"disableIdentity": "disable_identity",
	"identitySuffix":  "identity_suffix",
}

const (
	maxConns  = 1_000_000 // go-redis allocates per slot of a pool
	maxBuffer = 1 << 30
)

// parameters returns the table of all parameters except addr. Each stores its value in u.
func (u *URL) parameters() map[string]parameter {
	o := &u.Options
	database := number(&o.DB, 0, math.MaxInt32)
	database.want = "write the database as a number, such as /0 after the host or ?db=0"
	clusterOnly := func(field *bool) parameter {
		return offUnless(u.Topology == Cluster, field, "only a cluster client can read from replicas; remove it, or use redis+cluster://")
	}
	return map[string]parameter{
		"db":                  database,
		"username":            text(&o.Username),
		"password":            text(&o.Password),
		"auth_empty_password": boolean(&o.AuthEmptyPassword),

		"protocol":                number(&o.Protocol, 0, 3),
		"client_name":             text(&o.ClientName),
		"disable_identity":        boolean(&o.DisableIdentity),
		"identity_suffix":         text(&o.IdentitySuffix),
		"unstable_resp3":          boolean(&o.UnstableResp3), //nolint:staticcheck // go-redis still accepts it in URLs
		"context_timeout_enabled": boolean(new(bool)),        // holdfast always turns it on

		"max_retries":          number(&o.MaxRetries, -1, math.MaxInt32),
		"min_retry_backoff":    duration(&o.MinRetryBackoff),
		"max_retry_backoff":    duration(&o.MaxRetryBackoff),
		"dial_timeout":         duration(&o.DialTimeout),
		"dialer_retries":       number(&o.DialerRetries, -1, math.MaxInt32),
		"dialer_retry_timeout": duration(&o.DialerRetryTimeout),
		"read_timeout":         duration(&o.ReadTimeout),
		"write_timeout":        duration(&o.WriteTimeout),

		"pool_fifo":                       boolean(&o.PoolFIFO),
		"pool_size":                       number(&o.PoolSize, 0, maxConns),
		"pool_timeout":                    duration(&o.PoolTimeout),
		"min_idle_conns":                  number(&o.MinIdleConns, -1, maxConns),
		"max_idle_conns":                  number(&o.MaxIdleConns, -1, maxConns),
		"max_active_conns":                number(&o.MaxActiveConns, -1, maxConns),
		"max_concurrent_dials":            number(&o.MaxConcurrentDials, -1, maxConns),
		"conn_max_idle_time":              duration(&o.ConnMaxIdleTime),
		"conn_max_lifetime":               duration(&o.ConnMaxLifetime),
		"conn_max_lifetime_jitter":        duration(&o.ConnMaxLifetimeJitter),
		"conn_max_lifetime_reap_interval": duration(&o.ConnMaxLifetimeReapInterval),
		"read_buffer_size":                number(&o.ReadBufferSize, 0, maxBuffer),
		"write_buffer_size":               number(&o.WriteBufferSize, 0, maxBuffer),
		"pipeline_min_idle_conns":         number(&o.PipelineMinIdleConns, -1, maxConns),
		"pipeline_pool_size":              number(&o.PipelinePoolSize, -1, maxConns),
		"pipeline_read_buffer_size":       number(&o.PipelineReadBufferSize, 0, maxBuffer),
		"pipeline_write_buffer_size":      number(&o.PipelineWriteBufferSize, 0, maxBuffer),

		"tls_ca_file":     text(&u.TLS.CAFile),
		"tls_cert_file":   text(&u.TLS.CertFile),
		"tls_key_file":    text(&u.TLS.KeyFile),
		"tls_server_name": text(&u.TLS.ServerName),
		"skip_verify":     boolean(&u.TLS.SkipVerify),

		"master":                       text(&o.MasterName).onlyFor(Sentinel),
		"sentinel_username":            text(&o.SentinelUsername).onlyFor(Sentinel),
		"sentinel_password":            text(&o.SentinelPassword).onlyFor(Sentinel),
		"sentinel_auth_empty_password": boolean(&o.SentinelAuthEmptyPassword).onlyFor(Sentinel),
		"tls_verify_node_host":         boolean(&u.TLS.VerifyNodeHost).onlyFor(Cluster),
		"max_redirects":                number(&o.MaxRedirects, -1, math.MaxInt32).onlyFor(Cluster),
		"failing_timeout_seconds":      number(&o.FailingTimeoutSeconds, -1, math.MaxInt32).onlyFor(Cluster),

		"read_only":                  clusterOnly(&o.ReadOnly),
		"route_by_latency":           clusterOnly(&o.RouteByLatency),
		"route_randomly":             clusterOnly(&o.RouteRandomly),
		"route_by_latency_tolerance": duration(&o.RouteByLatencyTolerance), // as in go-redis, it only qualifies route_by_latency
		"use_disconnected_replicas":  boolean(new(bool)),                   // as in go-redis, it only qualifies replica_only
		"replica_only":               offUnless(false, new(bool), "it would send all commands to replicas, which can't grant locks; remove it"),
	}
}

// checkedForPassword are the parameters whose values must not contain a password. Errors and doctor show the master's name,
// the TLS files and the server's name. Other parameters, such as client_name, work with such a value.
var checkedForPassword = []string{"master", "tls_ca_file", "tls_cert_file", "tls_key_file", "tls_server_name", "tls_verify_node_host"}

// swallowsPassword reports whether a value contains a further parameter with a password, whatever stands in the place of the &.
func swallowsPassword(name, value string) bool {
	if !slices.Contains(checkedForPassword, name) || !strings.Contains(strings.ToLower(value), "password=") {
		return false
	}
	if strings.HasSuffix(name, "_file") { // a real path may contain that text
		_, err := os.Stat(value)
		return err != nil
	}
	return true
}

// missingSeparatorError is the error for a password in the value of one of checkedForPassword.
type missingSeparatorError struct{ error }

func (e missingSeparatorError) Unwrap() error { return e.error }

// parseQuery splits a query. Unlike url.ParseQuery it keeps the order, and its errors quote nothing.
func parseQuery(query string) ([]setting, error) {
	if strings.Contains(query, ";") {
		return nil, invalid("has a ; among its parameters: separate them with &, and write %%3B for a ; in a value")
	}
	var settings []setting
	afterPassword := false
	for pair := range strings.SplitSeq(query, "&") {
		if pair == "" {
			continue
		}
		name, value, hasValue := strings.Cut(pair, "=")
		name, nameErr := url.QueryUnescape(name)
		value, valueErr := url.QueryUnescape(value)
		switch {
		case nameErr != nil, valueErr != nil:
			return nil, invalid("has an invalid escape in a parameter: write %%25 for %%")
		case !hasValue:
			return nil, invalid("has a parameter without a value: write name=value, and %%26 for an & in a value")
		}
		name = cmp.Or(aliases[name], name)
		if swallowsPassword(name, value) {
			return nil, missingSeparatorError{invalid("has a password in the value of %s: an & is missing between the parameters", name)}
		}
		settings = append(settings, setting{name, value, afterPassword})
		afterPassword = afterPassword || strings.HasSuffix(name, "password")
	}
	return settings, nil
}

// apply stores the settings in u. As in go-redis, an empty value leaves the default, and the last of several wins.
func (u *URL) apply(settings []setting) error {
	table := u.parameters()
	if err := checkNames(settings, table); err != nil {
		return err
	}
	seen := make(map[string]string)
	for _, s := range settings {
		p := table[s.name]
		switch {
		case s.name == "addr":
			if err := u.addHost(s.value); err != nil {
				return err
			}
		case s.value == "":
		case p.only != "" && p.only != u.Topology:
			return invalid("has the parameter %s, which needs the scheme redis+%s or rediss+%[2]s", s.name, p.only)
		case (s.name == "username" || s.name == "password") && seen[s.name] != "" && seen[s.name] != s.value:
			return invalid("sets %s twice, to different values: remove one", s.name)
		case !p.set(s.value):
			return invalid("has an invalid %s: %s", s.name, p.want)
		default:
			seen[s.name] = s.value
		}
	}
	u.findLongDelays(seen)
	if o := &u.Options; o.ConnMaxLifetimeJitter != 0 {
		o.ConnMaxLifetimeJitter = min(o.ConnMaxLifetimeJitter, o.ConnMaxLifetime)
	}
	return nil
}

// checkNames rejects unknown parameters. It names them unless they may be part of a password.
func checkNames(settings []setting, table map[string]parameter) error {
	const advice = "use the URL parameters of go-redis, such as read_timeout"
	var unknown []string
	for _, s := range settings {
		switch _, known := table[s.name]; {
		case known, s.name == "addr":
		case s.afterPassword:
			return invalid("has an unknown parameter after a password: write %%26 for an & in the password; %s, "+
				"and the scheme rediss:// for TLS", advice)
		case s.name == "", strings.Trim(strings.ToLower(s.name), "abcdefghijklmnopqrstuvwxyz0123456789_-.") != "":
			return invalid("has a parameter with an invalid name: %s", advice)
		case strings.Contains(strings.ToLower(s.name), "ssl"), strings.Contains(strings.ToLower(s.name), "tls"):
			return invalid("has an unknown parameter: %s (for TLS, use the scheme rediss://, rediss+sentinel:// or "+
				"rediss+cluster:// instead; the TLS parameters include tls_ca_file, tls_cert_file, tls_key_file and tls_server_name)", s.name)
		default:
			unknown = append(unknown, s.name)
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	slices.Sort(unknown)
	return invalid("has an unknown parameter: %s (%s)", strings.Join(unknown, ", "), advice)
}

func (p parameter) onlyFor(t Topology) parameter {
	p.only = t
	return p
}

func text(field *string) parameter {
	return parameter{set: func(value string) bool {
		*field = value
		return true
	}}
}

func number(field *int, low, high int) parameter {
	return parameter{want: fmt.Sprintf("write a whole number from %d to %d", low, high), set: func(value string) bool {
		n, err := strconv.Atoi(value)
		*field = n
		return err == nil && low <= n && n <= high
	}}
}

// duration follows go-redis: a bare integer is in seconds, and zero or less turns the limit off.
func duration(field *time.Duration) parameter {
	return parameter{want: "write a duration such as 5s, 500ms or 1m", set: func(value string) bool {
		if _, err := strconv.Atoi(value); err == nil {
			value += "s"
		}
		d, err := time.ParseDuration(value)
		if d <= 0 {
			d = -1
		}
		*field = d
		return err == nil
	}}
}

var booleans = map[string]bool{"true": true, "1": true, "false": false, "0": false}

func boolean(field *bool) parameter {
	return parameter{want: "write true or false", set: func(value string) (valid bool) {
		*field, valid = booleans[value]
		return valid
	}}
}

// offUnless is a boolean parameter that may be true only if allowed is. why explains the refusal.
func offUnless(allowed bool, field *bool, why string) parameter {
	if allowed {
		return boolean(field)
	}
	return parameter{want: why, set: func(value string) bool {
		on, valid := booleans[value]
		return valid && !on
	}}
}
