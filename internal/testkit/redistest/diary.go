package redistest

import (
	"bytes"
	"sync"
)

// Diary is a buffer that is safe for concurrent use, for capturing a log. The zero value is ready to use.
type Diary struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write implements io.Writer.
func (d *Diary) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.buf.Write(p)
}

// String returns everything written so far.
func (d *Diary) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.buf.String()
}
