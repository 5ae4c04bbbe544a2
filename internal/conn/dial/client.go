// Package dial parses the URLs of holdfast.Open and holdfast.Dial, builds their go-redis clients, opens their
// connections, and describes the server of a client.
package dial

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// Defaults holds the defaults for settings that the URL omits. A zero timeout means the default of go-redis.
type Defaults struct {
	DialTimeout time.Duration
	Timeouts    timeouts.Set
	Name        string               // shown by CLIENT LIST
	Private     bool                 // only holdfast uses the client
	Sentinels   *transport.Sentinels // a hook for a failover client, or nil
	RedialFor   time.Duration        // for how long a single server that refuses dials is redialed
}

// ConnectionOf returns what a URL and the kernel contribute to the timeouts of Open.
func ConnectionOf(u *URL) timeouts.Connection {
	o := &u.Options
	return timeouts.Connection{
		ReadTimeout: o.ReadTimeout,
		HasTLS:      u.UseTLS,
		LimitsPool:  o.MaxActiveConns > 0 || o.PoolSize > 0 || o.PipelinePoolSize != 0,
		SeesAcks:    u.UseTLS && seesAcks(),
	}
}

// setName sets the name of a new connection. It ignores a rejection, because the name is optional.
func (c Defaults) setName(ctx context.Context, conn *redis.Conn) error {
	if c.Name == "" {
		return nil
	}
	err := conn.ClientSetName(ctx, c.Name).Err()
	if _, rejected := errors.AsType[redis.Error](err); rejected {
		return nil
	}
	return err // a delayed reply could be mistaken for that of the next command
}

// NewClient returns a go-redis client for a URL. It doesn't wait for Redis. It returns ErrInvalid if the URL or a
// certificate file that it names is invalid.
func NewClient(url string, c Defaults) (redis.UniversalClient, error) {
	u, err := ParseURL(url)
	if err != nil {
		return nil, err
	}
	d, err := newDialer(u)
	if err != nil {
		return nil, err
	}
	o := &u.Options
	if o.ClientName != "" { // go-redis sets that name itself
		c.Name = ""
	}
	o.Dialer, o.TLSConfig = d.dial, d.tls
	// Dial once per command. The runner retries commands itself, and the five attempts of go-redis would outlast
	// any caller.
	o.DialerRetries = cmp.Or(o.DialerRetries, 1)
	o.DialTimeout = cmp.Or(o.DialTimeout, c.DialTimeout)
	if d.slowHandshake == outlastsDial && o.DialTimeout > 0 {
		o.DialTimeout = max(o.DialTimeout, leastDialTimeout)
	}
	o.ReadTimeout = cmp.Or(o.ReadTimeout, c.Timeouts.Socket)
	d.timeouts = c.Timeouts
	if u.Topology != Sentinel && u.Topology != Cluster { // there, redials would delay the search for another node
		d.redials.limit = c.RedialFor
	}
	slotMap := slotMapHook{isShared: !c.Private}
	if c.Timeouts.Stall > 0 {
		slotMap.timeout = c.Timeouts.Overdue
		// go-redis would derive these from the stall timeout.
		o.PoolTimeout = cmp.Or(o.PoolTimeout, c.Timeouts.Overdue+time.Second)
		o.WriteTimeout = cmp.Or(o.WriteTimeout, c.Timeouts.Overdue)
	}
	o.ContextTimeoutEnabled = true
	o.OnConnect = c.setName
	if c.Private {
		d.checksIdle = true
		o.ReadOnly, o.RouteByLatency, o.RouteRandomly = false, false, false
		o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	}
	if c.Private && u.UseTLS {
		// go-redis refills its idle connections all at once, which bypasses the limits of package transport. After a
		// restart, the handshakes of a fleet would keep Redis too busy to serve any call.
		o.MinIdleConns = 0
		o.PipelineMinIdleConns = 0
	}
	if c.Private && o.MaxActiveConns > 0 {
		// The pipeline pool would open connections beyond the limit. A main pool that is larger than the limit would
		// refuse commands instead of making them wait.
		o.PipelinePoolSize = cmp.Or(o.PipelinePoolSize, -1)
		o.PoolSize = min(cmp.Or(o.PoolSize, 10*runtime.GOMAXPROCS(0)), o.MaxActiveConns)
	}
	switch u.Topology {
	case Sentinel:
		failover := o.Failover()
		rdb := redis.NewFailoverClient(failover)
		if c.Timeouts.Stall > 0 {
			// go-redis has copied the options for the primary, and reads them again for each sentinel. Nothing has dialed yet.
			failover.ReadTimeout = c.Timeouts.Overdue
		}
		rdb.AddHook(transport.MasterNameHook(o.MasterName))
		rdb.AddHook(transport.SentinelTimeoutHook{})
		if c.Sentinels != nil {
			rdb.AddHook(c.Sentinels)
		}
		return rdb, nil
	case Cluster:
		cluster := o.Cluster()
		cluster.NewClient = func(node *redis.Options) *redis.Client {
			node.DB = o.DB // ClusterOptions has no such field
			rdb := redis.NewClient(node)
			rdb.AddHook(slotMap)
			return rdb
		}
		return redis.NewClusterClient(cluster), nil
	}
	return redis.NewClient(o.Simple()), nil // go-redis takes an address that starts with / for a socket
}

// SentinelsOf returns how to ask the sentinels of a URL. It returns nil for other URLs.
func SentinelsOf(u *URL) (*transport.Sentinels, error) {
	if u.Topology != Sentinel {
		return nil, nil
	}
	d, err := newDialer(u)
	if err != nil {
		return nil, err
	}
	options := func(addr string) *redis.Options {
		return &redis.Options{
			Addr: addr, Username: u.Options.SentinelUsername, Password: u.Options.SentinelPassword, Protocol: u.Options.Protocol,
			AuthEmptyPassword: u.Options.SentinelAuthEmptyPassword, DialTimeout: timeouts.Connect,
			Dialer: d.dial, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, DisableIdentity: true,
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		}
	}
	return &transport.Sentinels{Master: u.Options.MasterName, Addrs: u.Options.Addrs, Options: options}, nil
}
