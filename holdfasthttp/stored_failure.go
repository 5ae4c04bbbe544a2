package holdfasthttp

import (
	"net/http"
)

// warnOfStoredFailure logs the first stored response that invites a retry. A correct program can look the same, so it is no error.
func (x *exchange) warnOfStoredFailure() {
	if x.cfg.Retryable != nil || !invitesRetry(x.storedStatus) {
		return
	}
	x.storedFailure.Do(func() {
		x.failures.logger().Warn("holdfast: a temporary failure was stored, so every retry gets it", append(x.logAttrs(),
			"status", x.storedStatus, "keep", x.cfg.Keep,
			"detail", "IdempotencyConfig.Retryable isn't set, so every response is stored",
			"advice", "reply with 423 if a lock wasn't acquired and nothing has changed, and make only 423 Retryable; "+
				"a timeout or a failed call can cause a 503 or 504 after the request has taken effect")...)
	})
}

func invitesRetry(status int) bool {
	switch status {
	case http.StatusLocked, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}
