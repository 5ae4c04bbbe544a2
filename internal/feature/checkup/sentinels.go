package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

const repairSentinels = "unless a failover is in progress, repair the sentinel that is wrong; see \"The sentinels disagree\" in docs/oncall.md"

// failoverChannels are those on which go-redis learns of a failover. A sentinel refuses the whole subscription if one of
// them is denied, and go-redis doesn't report that.
var failoverChannels = []string{"+switch-master", "+slave-reconf-done"}

// sentinelAnswer is what one sentinel has said. A sentinel that doesn't answer misleads no client.
type sentinelAnswer struct {
	options *redis.Options
	primary string // empty without an answer
	refusal error  // of the subscription
	// isViewDenied means that it denies the commands with which a client finds out whether a replica may be given up.
	isViewDenied bool
	isNoWitness  bool // also if it lacks those commands, or their times
	// isCensusDenied means that it denies the command with which a new client checks its count of the replicas.
	isCensusDenied bool
	downPeers      []string // the addresses of the other sentinels that it can't reach
}

// checkSentinels returns the failures of the sentinels in the URL. key is one that the other checks have written.
func (c checkup) checkSentinels(ctx context.Context, key string) []Check {
	if c.sentinels == nil {
		return nil
	}
	all := c.sentinels.Addrs
	answers := make([]sentinelAnswer, len(all))
	task.Each(len(all), concurrency, func(i int) error {
		sentinel := redis.NewSentinelClient(c.sentinels.Options(all[i]))
		answers[i] = c.askSentinel(ctx, sentinel)
		answers[i].options = c.sentinels.Options(all[i])
		return sentinel.Close()
	})
	return slices.Concat(checkAgreement(answers), c.checkSubscriptions(answers, key), checkViews(answers), checkPeers(answers), checkAnswers(answers))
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
	if c.transport.ReplicaMode() == transport.KnownReplicas {
		view, err := query(ctx, c, func(ctx context.Context) (replicas.View, error) { return c.sentinels.Ask(ctx, sentinel) })
		answer.isViewDenied, answer.isNoWitness = transport.LacksPermission(err, "sentinel"), transport.IsNoWitness(err)
		_, err = query(ctx, c, func(ctx context.Context) (int, error) { return c.sentinels.AskForReplicas(ctx, sentinel) })
		answer.isCensusDenied = transport.LacksPermission(err, "sentinel")
		for _, peer := range view.Peers {
			if peer.IsDown {
				answer.downPeers = append(answer.downPeers, peer.Addr)
			}
		}
	}
	return answer
}

// refusing returns the addresses of the sentinels for which refuses is true, and the answer of the first.
func refusing(all []sentinelAnswer, refuses func(sentinelAnswer) bool) (addrs string, first sentinelAnswer) {
	var list []string
	for _, a := range slices.Backward(all) {
		if refuses(a) {
			list, first = slices.Insert(list, 0, a.options.Addr), a
		}
	}
	return strings.Join(list, ", "), first
}

// grantAdvice returns how to give the sentinels' user some rules.
func (a sentinelAnswer) grantAdvice(rules string) string {
	user := cmp.Or(a.options.Username, "default")
	if quoted := strconv.Quote(user); quoted[1:len(quoted)-1] != user {
		user = quoted
	}
	return "on every sentinel, run ACL SETUSER " + user + " " + rules + ", and append those rules to the user's line in its configuration or aclfile"
}

// checkSubscriptions warns if a sentinel refuses to announce a failover. A client leaves the old primary anyway once a replica
// stops acknowledging, unless it waits for none.
func (c checkup) checkSubscriptions(all []sentinelAnswer, key string) []Check {
	addrs, first := refusing(all, func(a sentinelAnswer) bool { return a.refusal != nil })
	if addrs == "" {
		return nil
	}
	rules := "+subscribe +ping"
	if channels := "&" + strings.Join(failoverChannels, " &"); strings.Contains(first.refusal.Error(), "channel") {
		rules += " " + channels
	} else { // Redis refuses to add a channel to a user that has all channels
		rules += ", with " + channels + " unless ACL LIST shows &* for that user"
	}
	detail, advice := "the subscription to failovers is refused at the sentinel "+addrs, first.grantAdvice(rules)+"; then restart the clients"
	if c.waitsForReplicas(key) {
		return []Check{advised(Rights, detail+", so clients notice a failover later", advice)}
	}
	err := fmt.Errorf("%w: %s, so after a failover a lock can have two holders: %w", errs.ErrDenied, detail, first.refusal)
	return []Check{problem(Rights, Failed, err, advice)}
}

// waitsForReplicas is false only if the client is known to wait for none.
func (c checkup) waitsForReplicas(key string) bool {
	isUncounted := c.transport.ReplicaMode() == transport.KnownReplicas && c.transport.ReplicaStatus(key).State == replicas.Uncounted
	return isUncounted || c.svc.Runner.Server(key).Need() > 0
}

// checkViews warns if a sentinel doesn't say when it last heard from the primary.
func checkViews(all []sentinelAnswer) []Check {
	if addrs, first := refusing(all, func(a sentinelAnswer) bool { return a.isViewDenied }); addrs != "" {
		return []Check{advised(Replicas, "SENTINEL MASTER or SENTINEL SENTINELS is denied at the sentinel "+addrs+withoutProof,
			first.grantAdvice("+sentinel|master +sentinel|sentinels +sentinel|replicas"))}
	}
	if addrs, first := refusing(all, func(a sentinelAnswer) bool { return a.isCensusDenied }); addrs != "" {
		return []Check{advised(Replicas, "SENTINEL REPLICAS is denied at the sentinel "+addrs+", so a client that starts during a failover can become a second holder",
			first.grantAdvice("+sentinel|replicas"))}
	}
	if addrs, _ := refusing(all, func(a sentinelAnswer) bool { return a.isNoWitness }); addrs != "" { // a managed service, which the user can't change
		return []Check{passed(Replicas, "the sentinel "+addrs+" doesn't say when it last heard from the primary"+withoutProof)}
	}
	return nil
}

// checkPeers warns if a sentinel knows another that is down. Sentinels never forget each other, and all count toward a majority.
func checkPeers(all []sentinelAnswer) []Check {
	addrs, first := refusing(all, func(a sentinelAnswer) bool { return len(a.downPeers) > 0 })
	if addrs == "" {
		return nil
	}
	return []Check{advised(Replicas,
		fmt.Sprintf("the sentinel %s can't reach the sentinels %q, so a further failure may leave no majority, and stop all grants", addrs, first.downPeers),
		"start those sentinels; if they are gone for good, run SENTINEL RESET on each of the others, 30 s apart")}
}

// checkAnswers warns if an address of the URL names no primary. The other sentinels don't know one that has never started.
func checkAnswers(all []sentinelAnswer) []Check {
	addrs, _ := refusing(all, func(a sentinelAnswer) bool { return a.primary == "" })
	if addrs == "" {
		return nil
	}
	return []Check{advised(Topology, "the sentinel "+addrs+" is down, or names no primary", "repair that sentinel, or remove it from the URL")}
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
