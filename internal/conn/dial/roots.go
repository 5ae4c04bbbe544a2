package dial

import (
	"crypto/x509"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// rootsFile is the authorities of tls_ca_file. Each new connection reads the file again, because an authority may have been
// added for the server's next certificate.
type rootsFile struct {
	path string
	last atomic.Pointer[x509.CertPool] // that could be read
}

// load reads the file. After an error the last good roots stay.
func (f *rootsFile) load() error {
	pem, err := readPEM(f.path)
	if err != nil {
		return errs.Invalid("tls_ca_file can't be read: %v", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return errs.Invalid("tls_ca_file %q has no certificate in PEM form", f.path)
	}
	f.last.Store(roots)
	return nil
}

// current returns the roots for a new connection.
func (f *rootsFile) current() *x509.CertPool {
	_ = f.load() // the file may be missing or empty while it is replaced
	return f.last.Load()
}
