package liveness

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
)

// middleware is holdfasthttp.RateLimit, for streams. A request is served if Redis has decided it.
var middleware = kind{"middleware", limiters, false, func(c *holdfast.Client, name string, capacity int64, per time.Duration) primitive {
	return primitive{acquire: func(ctx context.Context, _ int64, _ time.Duration) (func() error, error) {
		limit, err := holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{
			Name:  "default",
			Limit: capacity, Per: 1000 * per, FailClosed: true, Log: slog.New(slog.DiscardHandler),
			Key: func(*http.Request) string { return name },
		})
		if err != nil {
			return nil, err
		}
		reply := httptest.NewRecorder()
		limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(reply, new(http.Request).WithContext(ctx))
		switch reply.Code {
		case http.StatusOK:
			return nil, nil
		case http.StatusServiceUnavailable:
			return nil, cmp.Or(ctx.Err(), holdfast.ErrUnavailable)
		}
		return nil, fmt.Errorf("status %d", reply.Code)
	}}
}}
