package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// dialer opens the connections of one URL. Unlike with the dialer of go-redis, a closed connection sends no more,
// a TLS handshake can outlast its dial, and the wrong scheme is explained.
type dialer struct {
	tls    *tls.Config // nil without TLS
	roots  *rootsFile  // nil with the system's roots
	hosts  []string    // those in the URL, for which any server may have its certificate
	scheme schemeCheck

	slowHandshake slowHandshake
	finished      finishedByAddr
	checksIdle    bool // see checked_unix.go
	timeouts      timeouts.Set
	redials       redials
}

func newDialer(u *URL) (*dialer, error) {
	d := &dialer{slowHandshake: slowHandshakeOf(u)}
	if !u.UseTLS {
		return d, nil
	}
	if u.TLS.VerifyNodeHost && u.TLS.ServerName != "" {
		return nil, invalid("has both tls_verify_node_host and tls_server_name, which verify different names: remove one")
	}
	for _, addr := range u.Options.Addrs {
		if !u.TLS.VerifyNodeHost {
			d.hosts = append(d.hosts, hostOf(addr))
		}
	}
	d.tls = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: u.TLS.ServerName, InsecureSkipVerify: u.TLS.SkipVerify}
	if u.Topology == Single {
		d.tls.ServerName = cmp.Or(d.tls.ServerName, d.hosts[0])
	}
	if u.TLS.CAFile != "" {
		d.roots = &rootsFile{path: u.TLS.CAFile}
		if err := d.roots.load(); err != nil {
			return nil, err
		}
		d.tls.RootCAs = d.roots.last.Load()
	} else if !u.TLS.SkipVerify {
		// Load the roots now. Otherwise the first handshake reads hundreds of files within a command's timeout.
		_, _ = x509.SystemCertPool() // Go caches the result, and a handshake reports the error
	}
	return d, loadClientCertificate(d.tls, u.TLS)
}

// hostOf returns the host of an address that has already been validated or dialed.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// dial opens a connection. go-redis limits ctx to its DialTimeout. No command has been sent if it fails.
func (d *dialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	transport.ReportAddr(ctx, addr)
	conn, err := d.connect(ctx, network, addr)
	for d.redials.isDue(err) && task.Sleep(redialDelay, ctx.Done()) {
		conn, err = d.connect(ctx, network, addr)
	}
	if socket, ok := conn.(transport.Socket); ok && d.timeouts.Stall > 0 {
		transport.ReportDial(ctx, socket)
	}
	return conn, err
}

func (d *dialer) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.slowHandshake == outlastsDial {
		if conn := d.finished.to(addr).take(); conn != nil {
			return conn, nil
		}
	}
	plain, err := connectPlain(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if d.tls == nil {
		return d.scheme.watchFirstReply(plain, addr), nil
	}
	conn, err := d.startTLS(ctx, plain, addr)
	switch {
	case err == nil, errors.Is(err, transport.ErrWrongScheme): // go-redis would retry a dial error
		return conn, err
	case errors.Is(err, context.DeadlineExceeded):
		err = os.ErrDeadlineExceeded // must not look like the caller's context error
	}
	return nil, &net.OpError{Op: "dial", Net: network, Addr: plain.RemoteAddr(), Err: fmt.Errorf("TLS handshake: %w", err)}
}

// tlsConfig returns the configuration for a connection to host. Unless the name to verify is fixed, the certificate
// must match host or a host in the URL: clusters and sentinels often announce IP addresses that no certificate lists.
func (d *dialer) tlsConfig(host string) *tls.Config {
	cfg := d.tls.Clone()
	if d.roots != nil {
		cfg.RootCAs = d.roots.current()
	}
	if cfg.ServerName != "" {
		return cfg
	}
	names := append([]string{host}, d.hosts...)
	isName := func(name string) bool { return net.ParseIP(name) == nil }
	cfg.ServerName = names[max(0, slices.IndexFunc(names, isName))] // SNI can't carry an IP address
	if !cfg.InsecureSkipVerify {
		cfg.InsecureSkipVerify = true // crypto/tls can verify only one name, so verifyAny replaces its check
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return verifyAny(s.PeerCertificates, cfg.RootCAs, names) }
	}
	return cfg
}

// verifyAny verifies a server's chain as crypto/tls does, for any of the names. crypto/tls rejects an empty chain.
func verifyAny(chain []*x509.Certificate, roots *x509.CertPool, names []string) error {
	matches := func(name string) bool { return chain[0].VerifyHostname(name) == nil }
	opts := x509.VerifyOptions{
		DNSName:       names[max(0, slices.IndexFunc(names, matches))],
		Roots:         roots,
		Intermediates: x509.NewCertPool(),
	}
	for _, cert := range chain[1:] {
		opts.Intermediates.AddCert(cert)
	}
	if _, err := chain[0].Verify(opts); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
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

// loadClientCertificate makes cfg use the pair of files that f names, if any.
func loadClientCertificate(cfg *tls.Config, f TLS) error {
	switch {
	case f.CertFile == "" && f.KeyFile == "":
		return nil
	case f.CertFile == "" || f.KeyFile == "":
		return errs.Invalid("tls_cert_file and tls_key_file must be set together")
	}
	// Reload the pair for every connection, because certificates are often short-lived.
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := loadKeyPair(f.CertFile, f.KeyFile)
		if err != nil {
			return nil, errs.Invalid("tls_cert_file %q and tls_key_file %q are not a valid key pair: %v", f.CertFile, f.KeyFile, err)
		}
		return &pair, nil
	}
	_, err := cfg.GetClientCertificate(nil)
	return err
}
