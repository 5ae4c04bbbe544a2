package inspect

import "context"

type idleTokensKey struct{}

// WithoutIdleTokens returns a context that makes holdfast.Client.Locks skip names that have only a fencing token.
func WithoutIdleTokens(ctx context.Context) context.Context {
	return context.WithValue(ctx, idleTokensKey{}, true)
}

func skipsIdleTokens(ctx context.Context) bool { return ctx.Value(idleTokensKey{}) != nil }
