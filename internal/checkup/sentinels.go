package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Sentinels is how to ask each sentinel of a URL for the primary. The zero value has none.
type Sentinels struct {
	Master string
	// Options is a function, so that fmt prints no password. It may be nil.
	Options func() []redis.Options
}

const repairSentinels = "unless a failover is in progress, repair the sentinel that is wrong; see \"The sentinels disagree\" in docs/oncall.md"

// failoverChannels are those on which go-redis learns of a failover. A sentinel refuses the whole subscription if one of
// them is denied, and go-redis doesn't report that.
var failoverChannels = []string{"+switch-master", "+slave-reconf-done"}

// sentinelAnswer is what one sentinel has said. A sentinel that doesn't answer misleads no client.
type sentinelAnswer struct {
	options redis.Options
	primary string // empty without an answer
	refusal error  // of the subscription
}

// checkSentinels returns the failures of the sentinels in the URL.
func (c checkup) checkSentinels(ctx context.Context) []Check {
	if c.sentinels.Options == nil {
		return nil
	}
	all := c.sentinels.Options()
	answers := make([]sentinelAnswer, len(all))
	task.Each(len(all), concurrency, func(i int) error {
		sentinel := redis.NewSentinelClient(new(all[i]))
		answers[i] = c.askSentinel(ctx, sentinel)
		answers[i].options = all[i]
		return sentinel.Close()
	})
	return append(checkAgreement(answers), checkSubscriptions(answers)...)
}

func (c checkup) askSentinel(ctx context.Context, sentinel *redis.SentinelClient) (answer sentinelAnswer) {
	addr, err := query(ctx, c, func(ctx context.Context) ([]string, error) {
		return sentinel.GetMasterAddrByName(ctx, c.sentinels.Master).Result()
	})
	if err != nil || len(addr) != 2 {
		return answer
	}
	answer.primary = net.JoinHostPort(addr[0], addr[1])
	refusal, err := core.Query(ctx, c.svc, func(ctx context.Context) (redis.Error, error) {
		subscription := sentinel.Subscribe(ctx, failoverChannels...)
		_, err := subscription.Receive(ctx)
		refusal, _ := errors.AsType[redis.Error](err)
		return refusal, subscription.Close()
	})
	if err == nil && refusal != nil && containsAny(refusal.Error(), "NOPERM", "unknown command") {
		answer.refusal = refusal
	}
	return answer
}

// warnOfSentinels logs in the background if a sentinel refuses the subscription.
func (c *Checker) warnOfSentinels() {
	if c.sentinels.Options == nil {
		return
	}
	c.svc.Tasks.Go(func() {
		for _, check := range (checkup{Checker: c}).checkSentinels(c.svc.Tasks.Context()) {
			if check.Name == Rights { // sentinels also disagree during an ordinary failover
				c.svc.Setup.Warn("sentinels", core.Warning{Level: slog.LevelError, Message: "a failover would go unnoticed", Detail: check.Detail, Advice: check.Advice})
			}
		}
	})
}

// checkSubscriptions fails if a sentinel refuses to announce a failover.
func checkSubscriptions(all []sentinelAnswer) []Check {
	refusing := slices.DeleteFunc(slices.Clone(all), func(a sentinelAnswer) bool { return a.refusal == nil })
	if len(refusing) == 0 {
		return nil
	}
	var addrs []string
	for _, a := range refusing {
		addrs = append(addrs, a.options.Addr)
	}
	err := fmt.Errorf("%w: the subscription to failovers is refused at the sentinel %s, so after a failover a lock can have two holders: %w",
		errs.ErrDenied, strings.Join(addrs, ", "), refusing[0].refusal)
	user := cmp.Or(refusing[0].options.Username, "default")
	if quoted := strconv.Quote(user); quoted[1:len(quoted)-1] != user {
		user = quoted
	}
	grant := "ACL SETUSER " + user + " +subscribe +ping"
	if channels := "&" + strings.Join(failoverChannels, " &"); strings.Contains(refusing[0].refusal.Error(), "channel") {
		grant += " " + channels
	} else { // Redis refuses to add a channel to a user that has all channels
		grant += ", with " + channels + " unless ACL LIST shows &* for that user"
	}
	advice := "on every sentinel, run " + grant + ", append those rules to the user's line in its configuration or aclfile, and restart the clients"
	return []Check{problem(Rights, Failed, err, advice)}
}

// checkAgreement fails if the sentinels name different primaries. A client believes the first sentinel that answers, so the
// other checks see that only by chance.
func checkAgreement(all []sentinelAnswer) []Check {
	var answers, distinct []string
	for _, a := range all {
		if a.primary == "" {
			continue
		}
		if answers = append(answers, fmt.Sprintf("%s names %q", a.options.Addr, a.primary)); !slices.Contains(distinct, a.primary) {
			distinct = append(distinct, a.primary)
		}
	}
	if len(distinct) < 2 {
		return nil
	}
	detail := "the sentinels disagree on the primary, so a lock may have two holders: " + strings.Join(answers, ", ")
	return []Check{{Name: Topology, Status: Failed, Detail: detail, Advice: repairSentinels}}
}
