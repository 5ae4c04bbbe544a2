package checkup

import (
	"context"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// splitConns is how many connections checkSplit compares. If each reaches one of two servers at random, all reach the same
// server once in 128 runs.
const splitConns = 8

// checkSplit checks that all connections to the client's address see the same key. It returns a failure and true if they
// don't. Run IDs can't tell that, because they also differ behind a sharding proxy.
//
// It omits a cluster and sentinels, which name one primary themselves, and a client whose options are hidden.
func (c checkup) checkSplit(ctx context.Context, key string, options *redis.Options) (_ Check, isSplit bool) {
	if options == nil || c.svc.Runner.IsCluster || transport.IsFailover(c.transport.Bare()) {
		return Check{}, false
	}
	missing := c.countMissing(ctx, key, options)
	if missing == 0 {
		return Check{}, false
	}
	err := fmt.Errorf("%w: the address leads to more than one primary, so a lock can have two holders: "+
		"a key that was written on one connection is missing on %d of %d others", errs.ErrDenied, missing, splitConns-1)
	return problem(Topology, Failed, err, "make the DNS name, Service or load balancer lead to one primary, "+
		"or use a redis+sentinel:// URL; if a failover was in progress, check again"), true
}

// countMissing writes key on one connection, and returns how many other connections don't find it. An error proves nothing,
// so it doesn't count.
//
// Each connection looks for the key by deleting its own field. That is a write, so a replica that lags rejects it, and a proxy
// sends it to the primary. A missed field counts only if the first connection then finds it. That rules out a key that was
// evicted or lost, and an HDEL that was retried.
func (c checkup) countMissing(ctx context.Context, key string, options *redis.Options) int {
	var conns [splitConns]*redis.Client
	var fields [splitConns]string
	for i := range conns {
		conns[i] = newConnection(options)
		fields[i] = strconv.Itoa(i)
	}
	defer func() {
		for _, conn := range conns {
			_ = conn.Close() // nothing depends on this connection
		}
	}()
	remove := func(conn *redis.Client, fields ...string) (int64, error) {
		return query(ctx, c, func(ctx context.Context) (int64, error) { return conn.HDel(ctx, key, fields...).Result() })
	}

	const steps = 3 // the write, the other connections, and the confirmation
	writer, keep := conns[0], steps*c.timeout()
	_, err := query(ctx, c, func(ctx context.Context) (any, error) {
		return writer.Eval(ctx, fieldsScript.Source(), []string{key}, splitConns, max(keep.Milliseconds(), 1)).Result()
	})
	if err != nil {
		return 0
	}
	var isMissed [splitConns]bool
	task.Each(splitConns-1, splitConns, func(i int) error {
		deleted, err := remove(conns[i+1], fields[i+1])
		isMissed[i+1] = err == nil && deleted == 0
		return nil
	})
	var missed []string
	for i, field := range fields {
		if isMissed[i] {
			missed = append(missed, field)
		}
	}
	var confirmed int64
	if len(missed) > 0 {
		confirmed, _ = remove(writer, missed...) // 0 after an error
	}
	_, _ = remove(writer, fields[:]...) // after an error, the key expires
	return int(confirmed)
}

// newConnection returns a client with one connection, which it opens as a client with the options o does. The pools of
// that client may have only one connection, and its locks need them.
func newConnection(o *redis.Options) *redis.Client {
	return redis.NewClient(&redis.Options{
		Network:   o.Network,
		Addr:      o.Addr,
		Dialer:    o.Dialer,
		TLSConfig: o.TLSConfig,
		OnConnect: o.OnConnect,
		Protocol:  o.Protocol,
		DB:        o.DB,

		Username:                     o.Username,
		Password:                     o.Password,
		CredentialsProvider:          o.CredentialsProvider,
		CredentialsProviderContext:   o.CredentialsProviderContext,
		StreamingCredentialsProvider: o.StreamingCredentialsProvider,

		DialTimeout:           o.DialTimeout,
		ReadTimeout:           -1, // the context is the limit
		WriteTimeout:          -1,
		ContextTimeoutEnabled: true,

		PoolSize:                 1,
		MaxRetries:               -1,
		DialerRetries:            1,
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}
