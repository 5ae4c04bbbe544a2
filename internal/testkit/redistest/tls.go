package redistest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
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
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(tb, err)
	private, err := x509.MarshalECPrivateKey(key)
	require.NoError(tb, err)
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private})...)
	file, port := filepath.Join(tb.TempDir(), "server.pem"), strconv.Itoa(ReservePort(tb))
	require.NoError(tb, os.WriteFile(file, both, 0o600))

	rdb := s.Client(tb)
	for _, setting := range [][2]string{{"tls-auth-clients", "no"}, {"tls-cert-file", file}, {"tls-key-file", file}, {"tls-port", port}} {
		require.NoError(tb, rdb.ConfigSet(tb.Context(), setting[0], setting[1]).Err(), "the server must be built with TLS")
	}
	cfg = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	cfg.RootCAs.AppendCertsFromPEM(both)
	return net.JoinHostPort("127.0.0.1", port), cfg
}
