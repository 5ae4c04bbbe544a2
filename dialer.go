package holdfast

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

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
