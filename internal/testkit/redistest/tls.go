package redistest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// ListenTLS makes the server listen on a second port, with TLS, until it is restarted. It returns that address, and a
// configuration that trusts the server's certificate.
func (s *Server) ListenTLS(tb testing.TB) (addr string, cfg *tls.Config) {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(tb, err)
	file, port := CertificateFile(tb, key), strconv.Itoa(ReservePort(tb))
	cfg, err = trusting(file)
	require.NoError(tb, err)

	rdb := s.Client(tb)
	for _, setting := range [][2]string{{"tls-auth-clients", "no"}, {"tls-cert-file", file}, {"tls-key-file", file}, {"tls-port", port}} {
		require.NoError(tb, rdb.ConfigSet(tb.Context(), setting[0], setting[1]).Err(), "the server must be built with TLS")
	}
	return net.JoinHostPort("127.0.0.1", port), cfg
}

// CertificateFile returns a PEM file with key and a self-signed certificate for 127.0.0.1.
func CertificateFile(tb testing.TB, key crypto.Signer) string {
	tb.Helper()
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, Subject: pkix.Name{CommonName: "redistest"}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(tb, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(tb, err)
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	file := filepath.Join(tb.TempDir(), "server.pem")
	require.NoError(tb, os.WriteFile(file, both, 0o600))
	return file
}

// TLSArgs returns the arguments of a server that uses only TLS, also between servers, with a file of CertificateFile.
// Server.Options then trusts that certificate, and the server's sentinels use TLS too. Server.URL has no TLS.
func TLSArgs(file string) []string {
	return []string{
		"--tls-cert-file", file, "--tls-key-file", file, "--tls-ca-cert-file", file, "--tls-auth-clients", "no",
		"--tls-replication", "yes", "--tls-cluster", "yes",
	}
}

// tlsConfigFor returns the configuration for the clients of a server with TLSArgs, and nil for other servers.
func tlsConfigFor(args []string) (cfg *tls.Config, err error) {
	if argValue(args, "--tls-replication") == "yes" {
		cfg, err = trusting(argValue(args, "--tls-cert-file"))
	}
	return cfg, err
}

func trusting(file string) (*tls.Config, error) {
	certificate, err := os.ReadFile(file)
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	cfg.RootCAs.AppendCertsFromPEM(certificate)
	return cfg, err
}
