package checkup

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Sentinels is how to ask each sentinel of a URL for the primary. The zero value has none.
type Sentinels struct {
	Master string
	// Options is a function, so that fmt prints no password. It may be nil.
	Options func() []redis.Options
}

const repairSentinels = "unless a failover is in progress, repair the sentinel that is wrong; see \"The sentinels disagree\" in docs/oncall.md"

// checkSentinels fails if the sentinels name different primaries. A client believes the first sentinel that answers, so the
// other checks see that only by chance.
func (c checkup) checkSentinels(ctx context.Context) []Check {
	if !c.thorough || c.sentinels.Options == nil {
		return nil
	}
	all := c.sentinels.Options()
	primaries := make([]string, len(all))
	task.Each(len(all), concurrency, func(i int) error {
		sentinel := redis.NewSentinelClient(new(all[i]))
		addr, err := query(ctx, c, func(ctx context.Context) ([]string, error) {
			return sentinel.GetMasterAddrByName(ctx, c.sentinels.Master).Result()
		})
		if err == nil && len(addr) == 2 { // a sentinel that doesn't answer misleads no client
			primaries[i] = net.JoinHostPort(addr[0], addr[1])
		}
		return sentinel.Close()
	})
	var answers, distinct []string
	for i, primary := range primaries {
		if primary == "" {
			continue
		}
		if answers = append(answers, fmt.Sprintf("%s names %q", all[i].Addr, primary)); !slices.Contains(distinct, primary) {
			distinct = append(distinct, primary)
		}
	}
	if len(distinct) < 2 {
		return nil
	}
	detail := "the sentinels disagree on the primary, so a lock may have two holders: " + strings.Join(answers, ", ")
	return []Check{{Name: Topology, Status: Failed, Detail: detail, Advice: repairSentinels}}
}
