package frameworks_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/holdfast-go/holdfast/holdfasthttp"
)

// This file has what the examples of the three adapters share.

// accountKey is the context key of the authenticated account. Caller can't see what c.Set or c.Locals has stored.
type accountKey struct{}

func withAccount(ctx context.Context, account string) context.Context {
	return context.WithValue(ctx, accountKey{}, account)
}

func accountIn(ctx context.Context) string {
	account, _ := ctx.Value(accountKey{}).(string)
	return account
}

// accountsByToken stands for the verification of a token. Ann has renewed hers.
var accountsByToken = map[string]string{"Bearer old": "ann", "Bearer renewed": "ann", "Bearer other": "bob"}

// onceConfig configures Idempotency for handlers that reply with 423 if they haven't acquired their lock.
var onceConfig = holdfasthttp.IdempotencyConfig{
	Caller: func(r *http.Request) string { return accountIn(r.Context()) },
	// 503 isn't safe to retry, because timeout middleware can send it after the charge.
	Retryable: func(status int) bool { return status == http.StatusLocked },
}

var errDeclined = errors.New("declined")

// charge stands for a call of a payment provider, which declines Bob's card.
func charge(ctx context.Context) error {
	fmt.Println("charging", accountIn(ctx))
	if accountIn(ctx) == "bob" {
		return errDeclined
	}
	return ctx.Err()
}

// payAndRetry lets Ann and Bob each send a payment twice, all with the same idempotency key, and prints the replies.
func payAndRetry(service http.Handler) {
	for _, token := range []string{"Bearer old", "Bearer renewed", "Bearer other", "Bearer other"} {
		request, reply := httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/orders/42", nil), httptest.NewRecorder()
		request.Header.Set("Authorization", token)
		request.Header.Set("Idempotency-Key", "1")
		service.ServeHTTP(reply, request)
		fmt.Println(reply.Code, strings.TrimSpace(reply.Body.String()), "replayed:", reply.Header().Get("Idempotent-Replayed") != "")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
