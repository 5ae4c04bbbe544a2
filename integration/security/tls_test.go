package security

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// secured is a server that requires certificates on one of its two ports.
type secured struct {
	*redistest.Server
	addr string // of the port with TLS
	ca   *authority
}

// startTLS starts a server with a certificate from ca, which also signs the client certificates.
func startTLS(t *testing.T, ca *authority, cert certFiles, args ...string) *secured {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	require.NoError(t, err)
	addr := l.Addr().(*net.TCPAddr)
	require.NoError(t, l.Close())
	args = append([]string{
		"--tls-port", strconv.Itoa(addr.Port), "--tls-auth-clients", "yes",
		"--tls-cert-file", cert.cert, "--tls-key-file", cert.key, "--tls-ca-cert-file", ca.file,
	}, args...)
	return &secured{redistest.Start(t, args...), addr.String(), ca}
}

// url returns the server's URL with a client's TLS parameters.
func (s *secured) url(scheme, hosts string, tls map[string]string) string {
	q := url.Values{}
	for k, v := range tls {
		q.Set(k, v)
	}
	return scheme + "://:" + escaped + "@" + hosts + "?" + q.Encode()
}

// trusting returns client parameters that the server accepts.
func trusting(ca *authority, client certFiles) map[string]string {
	return map[string]string{"tls_ca_file": ca.file, "tls_cert_file": client.cert, "tls_key_file": client.key}
}

// requireWorks requires that two clients lock, wait, are woken and unlock.
func requireWorks(t *testing.T, url string) {
	t.Helper()
	p := &pair{t: t}
	p.a = open(t, url, holdfast.WithLease(lease), holdfast.WithObserver(p.observe))
	p.b = open(t, url, holdfast.WithLease(lease), holdfast.WithObserver(p.observe))
	require.NoError(t, p.lock(bounded(t), func(c *holdfast.Client) rlock.Locker { return c.Lock("n") }))
}

// requireReadsGetTheirOwnReplies makes concurrent reads, which share batches with TLS. Half of them find no key.
func requireReadsGetTheirOwnReplies(t *testing.T, url string) {
	const names = 40
	c, err := holdfast.Open(url+"&read_timeout="+redistest.Hang.String(), holdfast.WithCommandTimeout(redistest.Hang))
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	for i := 1; i < names; i += 2 {
		require.NoError(t, errOf(c.Semaphore(strconv.Itoa(i)).TrySetPermits(t.Context(), int64(i))))
	}
	var reads sync.WaitGroup
	for i := range names {
		reads.Go(func() {
			available, err := c.Semaphore(strconv.Itoa(i)).Available(t.Context())
			assert.NoError(t, err)
			assert.EqualValues(t, i%2*i, available)
		})
	}
	reads.Wait()
}

// A private authority and a client certificate work on all kinds of deployments.
func TestTLS(t *testing.T) {
	ca := newAuthority(t, "authority")
	cert, client := ca.issue(t, "server", true, tomorrow()), ca.issue(t, "client", false, tomorrow())
	parameters := trusting(ca, client)
	t.Run("single", func(t *testing.T) {
		t.Parallel()
		s := startTLS(t, ca, cert, "--requirepass", password)
		requireWorks(t, s.url("rediss", s.addr, parameters))
	})
	t.Run("named", func(t *testing.T) { // the certificate isn't for the address
		t.Parallel()
		s := startTLS(t, ca, ca.issue(t, "redis.internal", false, tomorrow()), "--requirepass", password)
		p := trusting(ca, client)
		p["tls_server_name"] = "redis.internal"
		requireWorks(t, s.url("rediss", s.addr, p))
	})
	// startCluster starts a cluster that announces an IP address, and returns its port.
	startCluster := func(t *testing.T, cert certFiles) (*secured, string) {
		s := startTLS(t, ca, cert, "--requirepass", password, "--cluster-enabled", "yes", "--tls-cluster", "yes", "--cluster-announce-ip", "127.0.0.1")
		rdb := s.Client(t)
		require.NoError(t, rdb.ClusterAddSlotsRange(t.Context(), 0, 16383).Err())
		redistest.Eventually(t, func() bool {
			info, err := rdb.ClusterInfo(t.Context()).Result()
			return err == nil && strings.Contains(info, "cluster_state:ok")
		}, "the cluster is up")
		_, port, err := net.SplitHostPort(s.addr)
		require.NoError(t, err)
		return s, port
	}
	t.Run("cluster with a certificate for its name only", func(t *testing.T) {
		t.Parallel()
		s, port := startCluster(t, ca.issue(t, "localhost", false, tomorrow()))
		requireWorks(t, s.url("rediss+cluster", "localhost:"+port, parameters))
		requireReadsGetTheirOwnReplies(t, s.url("rediss+cluster", "localhost:"+port, parameters))

		strict := trusting(ca, client)
		strict["tls_verify_node_host"] = "true"
		_, err := clienttest.Open(t, s.url("rediss+cluster", "localhost:"+port, strict)).Lock("n").TryLock(t.Context())
		require.ErrorContains(t, err, "127.0.0.1")
		require.ErrorIs(t, err, holdfast.ErrDenied)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		s, port := startCluster(t, cert)
		gone := redistest.Start(t)
		gone.Kill()
		// The second host is an alias of the first.
		requireWorks(t, s.url("rediss+cluster", strings.Replace(gone.Addr(), "127.0.0.1", "localhost", 1)+",127.0.0.1:"+port, parameters))
	})
	t.Run("sentinel", func(t *testing.T) {
		t.Parallel()
		s := startTLS(t, ca, cert, "--requirepass", password)
		sentinel := redistest.StartSentinel(t)
		host, port, err := net.SplitHostPort(s.addr)
		require.NoError(t, err)
		// The sentinel doesn't use TLS, so it considers this master down, but still reports its address.
		rdb := redis.NewSentinelClient(&redis.Options{Addr: sentinel.SentinelAddr()})
		defer rdb.Close()
		require.NoError(t, rdb.Monitor(t.Context(), "secured", host, port, "1").Err())
		p := trusting(ca, client)
		p["master"] = "secured"
		requireWorks(t, s.url("rediss+sentinel", terminate(t, ca, cert, sentinel.SentinelAddr()), p))
	})
}

// terminate returns the address of a proxy that terminates TLS.
func terminate(t *testing.T, ca *authority, cert certFiles, to string) (addr string) {
	pair, err := tls.LoadX509KeyPair(cert.cert, cert.key)
	require.NoError(t, err)
	l, err := tls.Listen("tcp4", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	require.NoError(t, err)
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() {
		cancel()
		l.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp4", to)
			if err != nil {
				in.Close()
				continue
			}
			stop := context.AfterFunc(ctx, func() { in.Close(); out.Close() })
			for _, way := range [][2]net.Conn{{in, out}, {out, in}} {
				wg.Go(func() {
					defer stop()
					_, _ = io.Copy(way[0], way[1]) // ends with either
					in.Close()
					out.Close()
				})
			}
		}
	})
	return l.Addr().String()
}

// If either side distrusts the other, the call fails and the error says why.
func TestTLSIsRefused(t *testing.T) {
	ca, stranger := newAuthority(t, "authority"), newAuthority(t, "stranger")
	cert, client := ca.issue(t, "server", true, tomorrow()), ca.issue(t, "client", false, tomorrow())
	good := startTLS(t, ca, cert, "--requirepass", password)
	expired := startTLS(t, ca, ca.issue(t, "old-server", true, yesterday()), "--requirepass", password)
	elsewhere := startTLS(t, ca, ca.issue(t, "elsewhere", false, tomorrow()), "--requirepass", password)
	trusts := trusting(ca, client)
	for what, c := range map[string]struct {
		url  string
		says string
		want error
	}{
		"an authority that the system doesn't know": {good.url("rediss", good.addr, nil), "certificate", holdfast.ErrDenied},
		"another authority":                         {good.url("rediss", good.addr, map[string]string{"tls_ca_file": stranger.file}), "certificate", holdfast.ErrDenied},
		"an expired server":                         {good.url("rediss", expired.addr, trusts), "expired", holdfast.ErrDenied},
		"a server of another name":                  {good.url("rediss", elsewhere.addr, trusts), "certificate", holdfast.ErrDenied},
		"no client certificate":                     {good.url("rediss", good.addr, map[string]string{"tls_ca_file": ca.file}), "certificate", holdfast.ErrDenied},
		"a client of another authority":             {good.url("rediss", good.addr, trusting(ca, stranger.issue(t, "client", false, tomorrow()))), "certificate", holdfast.ErrDenied},
		"an expired client":                         {good.url("rediss", good.addr, trusting(ca, ca.issue(t, "old-client", false, yesterday()))), "certificate", holdfast.ErrDenied},
		"a cluster of another name":                 {good.url("rediss+cluster", elsewhere.addr, trusts), "certificate", holdfast.ErrDenied},
		"a cluster of another authority":            {good.url("rediss+cluster", good.addr, trusting(stranger, client)), "unknown authority", holdfast.ErrDenied},
		"an expired cluster":                        {good.url("rediss+cluster", expired.addr, trusts), "expired", holdfast.ErrDenied},
		"TLS to a port without":                     {good.url("rediss", good.Addr(), trusts), "doesn't use TLS: write redis://", holdfast.ErrDenied},
		"a port with TLS, without":                  {good.url("redis", good.addr, nil), "requires TLS: write rediss://", holdfast.ErrDenied},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			var log logBuffer
			url := c.url
			if what == "TLS to a port without" { // the server doesn't reply to the handshake
				url += "&dial_timeout=2s"
			}
			client := open(t, url, log.option())
			_, err := client.Lock("n").TryLock(bounded(t))
			require.ErrorIs(t, err, c.want)
			require.ErrorContains(t, err, c.says)
			require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
			_, err = client.Lock("n").Lock(bounded(t))
			require.ErrorIs(t, err, c.want)
			require.NoError(t, client.Close()) // flushes the queued log records
			requireNoPassword(t, err.Error(), log.String())
		})
	}
}

// The next connection uses a renewed client certificate.
func TestTLSClientCertificateIsRenewed(t *testing.T) {
	ca := newAuthority(t, "authority")
	s := startTLS(t, ca, ca.issue(t, "server", true, tomorrow()), "--requirepass", password)
	files := ca.issue(t, "client", false, tomorrow())
	c := open(t, s.url("rediss", s.addr, trusting(ca, files)))
	h, err := c.Lock("n").Lock(bounded(t))
	require.NoError(t, err)
	successor := newAuthority(t, "successor")
	renewed := successor.issue(t, "renewed", false, tomorrow())
	require.NoError(t, os.Rename(renewed.cert, files.cert))
	require.NoError(t, os.Rename(renewed.key, files.key))
	require.NoError(t, s.Client(t).ConfigSet(t.Context(), "tls-ca-cert-file", successor.file).Err()) // rejects the first one
	require.NoError(t, s.Client(t).ClientKillByFilter(t.Context(), "skipme", "yes").Err())
	require.NoError(t, h.Unlock(bounded(t)))
}

func TestTLSRootsAreReloaded(t *testing.T) {
	ca, successor := newAuthority(t, "authority"), newAuthority(t, "successor")
	s := startTLS(t, ca, ca.issue(t, "server", true, tomorrow()), "--requirepass", password)
	parameters := trusting(ca, ca.issue(t, "client", false, tomorrow()))
	roots := filepath.Join(t.TempDir(), "roots.pem")
	parameters["tls_ca_file"] = roots
	trust := func(authorities ...*authority) {
		var all []byte
		for _, a := range authorities {
			one, err := os.ReadFile(a.file)
			require.NoError(t, err)
			all = append(all, one...)
		}
		require.NoError(t, os.WriteFile(roots, all, 0o600))
	}
	trust(ca)
	c := open(t, s.url("rediss", s.addr, parameters))
	reconnect := func() error {
		require.NoError(t, s.Client(t).ClientKillByFilter(t.Context(), "skipme", "yes").Err())
		return c.Lock("n").Do(bounded(t), func(context.Context) error { return nil })
	}
	require.NoError(t, reconnect())

	cert := successor.issue(t, "next", true, tomorrow())
	require.NoError(t, s.Client(t).Do(t.Context(), "config", "set", "tls-cert-file", cert.cert, "tls-key-file", cert.key).Err())
	require.ErrorIs(t, reconnect(), holdfast.ErrDenied)
	trust(ca, successor)
	require.NoError(t, reconnect())
	trust()
	require.NoError(t, reconnect(), "an empty file leaves the last good roots")
	require.NoError(t, os.Remove(roots))
	require.NoError(t, reconnect(), "and so does a missing file")
}

// Open rejects invalid TLS parameters.
func TestTLSParameters(t *testing.T) {
	ca := newAuthority(t, "authority")
	pair := ca.issue(t, "client", false, tomorrow())
	other := ca.issue(t, "other", false, tomorrow())
	for what, c := range map[string]struct {
		scheme string
		tls    map[string]string
		says   string
	}{
		"no TLS":          {"redis", map[string]string{"tls_ca_file": ca.file}, "rediss"},
		"no TLS, cluster": {"redis+cluster", map[string]string{"tls_ca_file": ca.file}, "rediss"},
		"unix":            {"unix", map[string]string{"tls_ca_file": ca.file}, "rediss"},
		"no file":         {"rediss", map[string]string{"tls_ca_file": ca.file + "x"}, ca.file + "x"},
		"no certificate":  {"rediss", map[string]string{"tls_ca_file": pair.key}, pair.key},
		"no key":          {"rediss", map[string]string{"tls_cert_file": pair.cert}, "tls_key_file"},
		"another's key":   {"rediss+cluster", map[string]string{"tls_cert_file": pair.cert, "tls_key_file": other.key}, other.key},
		"key only":        {"rediss+sentinel", map[string]string{"tls_key_file": pair.key, "master": "m"}, "tls_cert_file"},
	} {
		t.Run(what, func(t *testing.T) {
			host := "localhost:6379"
			if c.scheme == "unix" {
				host = "/tmp/socket"
			}
			_, err := holdfast.Open((*secured)(nil).url(c.scheme, host, c.tls))
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.ErrorContains(t, err, c.says)
			requireNoPassword(t, err.Error())
		})
	}
}

// requireNoPassword requires that none of texts contains the password in any form.
func requireNoPassword(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		for _, secret := range []string{password, escaped, "s3:cr", "e@t", "s3%3A"} {
			require.NotContains(t, text, secret)
		}
	}
}
