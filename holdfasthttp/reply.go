package holdfasthttp

import (
	"encoding/json"
	"math"
	"net/http"
	"strconv"
	"time"
)

const problemType = "application/problem+json"

// problem is the body of a refusal, as RFC 9457 defines it.
type problem struct {
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
}

// refuse replies with an error status. detail says what the client should do.
func refuse(w http.ResponseWriter, status int, detail string) {
	w.Header().Set("Content-Type", problemType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(problem{http.StatusText(status), status, detail}) // fails only if the client is gone
}

// refuseFor is like refuse, and tells the client to retry after d.
func refuseFor(w http.ResponseWriter, status int, d time.Duration, detail string) {
	w.Header().Set("Retry-After", strconv.FormatInt(seconds(d), 10))
	refuse(w, status, detail)
}

// seconds rounds d up to whole seconds.
func seconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }
