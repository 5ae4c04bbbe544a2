package dial

import (
	"bytes"
	"crypto/tls"
	"os"
)

// readPEM returns a file without the UTF-8 byte order marks that some editors write. Package pem would skip a block that
// follows one. Each mark becomes a line break, because the file before it in a bundle may not end with one.
func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	return bytes.ReplaceAll(text, []byte("\uFEFF"), []byte("\n")), err
}

// loadKeyPair is tls.LoadX509KeyPair with readPEM.
func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
