package redistest

import (
	"errors"
	"sync/atomic"

	"github.com/redis/go-redis/v9/auth"
)

// FailingProvider is a streaming provider of credentials for a server without a password. When it fails, go-redis closes the new
// connection during its handshake, and returns redis.ErrClosed, as it does when a sentinel announces a new primary.
type FailingProvider struct{ failures atomic.Int32 }

// Fail makes the next n handshakes fail.
func (p *FailingProvider) Fail(n int32) { p.failures.Store(n) }

// HasFailed reports whether all those handshakes have taken place.
func (p *FailingProvider) HasFailed() bool { return p.failures.Load() <= 0 }

// Subscribe implements auth.StreamingCredentialsProvider.
func (p *FailingProvider) Subscribe(l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	if p.failures.Add(-1) >= 0 {
		l.OnError(errors.New("no token"))
	}
	return auth.NewBasicCredentials("", ""), func() error { return nil }, nil
}
