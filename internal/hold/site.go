package hold

import (
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Site tells where a lock is. Locks that are taken together need it: to take one that was
// given twice only once, and to refuse those that can't work.
type Site struct {
	Client string // the id of its client
	Server string // its address: the same in every process that uses the same one
	DB     int
	Key    string
	Kind   string
	Lease  time.Duration // of its client, for holds that are renewed
	Err    error         // why it can't be used
}

// Site returns where a lock of this client is. err says why it can't be used.
func (s *Services) Site(kind, key string, err error) Site {
	site := Site{Client: s.ClientID, Server: "client " + s.ClientID, Key: key, Kind: kind, Lease: s.Lease, Err: err}
	switch c := s.Runner.Redis().(type) {
	case *redis.Client:
		// A failover client shows no address: its sentinels decide.
		if o := c.Options(); o.Addr != "" && o.Addr != "FailoverClient" {
			site.Server, site.DB = o.Addr, o.DB
		}
	case *redis.ClusterClient:
		site.Server = strings.Join(slices.Sorted(slices.Values(c.Options().Addrs)), ",")
	}
	return site
}
