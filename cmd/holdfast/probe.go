package main

import (
	"regexp"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/conn/pace"
)

var (
	setsReadTimeout = regexp.MustCompile(`[?&]read_timeout=[^&]`)
	minIdleConns    = regexp.MustCompile(`([?&](?:pipeline_)?min_idle_conns=)\d+`)
)

// probe measures the pace of the servers in a URL. Its ReadTimeout is 0 unless the URL sets one.
type probe struct {
	pace.Probe
	rdb       redis.UniversalClient
	isCluster bool
}

// newProbe returns a probe, which the caller must close. It doesn't contact Redis.
func newProbe(url string) (*probe, error) {
	rdb, err := holdfast.Dial(minIdleConns.ReplaceAllString(url, "${1}0")) // go-redis would open those at once
	if err != nil {
		return nil, err
	}
	p := &probe{Probe: pace.NewProbe(rdb), rdb: rdb}
	_, p.isCluster = rdb.(*redis.ClusterClient)
	if !setsReadTimeout.MatchString(url) {
		p.ReadTimeout = 0
	}
	return p, nil
}

func (p *probe) close() { _ = p.rdb.Close() } // it has sent no command
