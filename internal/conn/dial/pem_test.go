package dial

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func newKeyPair(t *testing.T) (cert, key string) {
	_, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	both, err := os.ReadFile(redistest.CertificateFile(t, private))
	require.NoError(t, err)
	parts := strings.SplitAfter(string(both), "-----END CERTIFICATE-----\n")
	return parts[0], parts[1]
}

func TestPEMFilesMayHaveByteOrderMarks(t *testing.T) {
	t.Parallel()
	cert, key := newKeyPair(t)
	other, _ := newKeyPair(t)
	for name, save := range map[string]func(string) string{
		"mark":            func(text string) string { return "\uFEFF" + text },
		"CRLF":            func(text string) string { return "\uFEFF" + strings.ReplaceAll(text, "\n", "\r\n") },
		"no last newline": func(text string) string { return "\uFEFF" + strings.TrimSpace(text) },
	} {
		t.Run(name, func(t *testing.T) {
			file := func(text string) string {
				path := filepath.Join(t.TempDir(), "file.pem")
				require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
				return path
			}
			bundle := file(save(cert) + save(other))
			roots := &rootsFile{path: bundle}
			require.NoError(t, roots.load())
			want := x509.NewCertPool()
			want.AppendCertsFromPEM([]byte(cert + other))
			require.True(t, want.Equal(roots.current()), "both authorities are trusted")

			var cfg tls.Config
			require.NoError(t, loadClientCertificate(&cfg, TLS{CertFile: bundle, KeyFile: file(save(key))}))
			pair, err := cfg.GetClientCertificate(nil)
			require.NoError(t, err)
			require.Len(t, pair.Certificate, 2, "the chain")
		})
	}
}
