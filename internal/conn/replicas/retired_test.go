package replicas

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// follower returns a replica's line of INFO replication, without its name.
func follower(host string, lag int) string {
	return fmt.Sprintf("ip=%s,port=1,state=online,offset=1,lag=%d", host, lag)
}

func (b *bench) parsed(fields string, replicas ...string) *Count {
	info := fmt.Sprintf("role:master\nconnected_slaves:%d\n%s\n", len(replicas), fields)
	for i, line := range replicas {
		info += fmt.Sprintf("slave%d:%s\n", i, line)
	}
	c, ok := ParseCount(info)
	require.True(b.t, ok)
	c.AskedAt, c.RepliedAt = b.now, b.now
	return &c
}

func (b *bench) oldPrimary(replicas ...string) *Count {
	return b.parsed("master_replid:first\nmaster_replid2:"+strings.Repeat("0", 40), replicas...)
}

func (b *bench) successor() *Count {
	return b.parsed("master_replid:second\nmaster_replid2:first\nsecond_repl_offset:101")
}

// followsSuccessor uses the successor, which has no replicas, until the need is 0.
func (b *bench) followsSuccessor() {
	b.sees(b.successor())
	b.pass(failoverTime)
	b.inquiry.OnRecount(b.now, b.successor(), Always(Probable))
	b.is(Steady, 0)
}

// admission returns whether a grant with the given count is admitted, if it gets all the acknowledgments that it waits for.
func (b *bench) admission(c *Count) Admission {
	need := b.Plan(b.now).Need
	batch := Batch{SentAt: b.now, RepliedAt: b.now, Need: need, Acks: need, HasGrant: true, Count: c}
	admission, _ := b.observe(batch).Admit()
	return admission
}

// In each case, the old primary seems to have all its replicas back while the promoted replica is still a primary.
func TestRetiredPrimaryDoesNotReturnEarly(t *testing.T) {
	promoted, other := follower("promoted", 0), follower("other", 0)
	for name, test := range map[string]struct{ before, after []string }{
		"the promoted replica has joined an idle client's primary": {[]string{other}, []string{other}},
		"two replicas announce one address":                        {[]string{other, other}, []string{other}},
		"it has stalled, read old acknowledgments, and is cut off": {[]string{promoted}, []string{promoted}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newUncounted(t)
			b.sees(b.oldPrimary(test.before...))
			b.pass(10 * time.Second)
			b.followsSuccessor()
			b.pass(3 * time.Second)
			for range 2 { // the first grant could be outdated
				require.Equal(t, Retired, b.admission(b.oldPrimary(test.after...)))
			}
		})
	}
}

// A batch that was planned before the retirement has asked for no count, and only a count tells the two servers apart.
func TestGrantWithoutItsCountMayBeFromARetiredPrimary(t *testing.T) {
	b := newUncounted(t)
	b.sees(b.oldPrimary(follower("a", 0)))
	sentAt, plan := b.now, b.Plan(b.now)
	require.False(t, plan.Counts)
	b.followsSuccessor()
	admission, _ := b.observe(Batch{SentAt: sentAt, RepliedAt: b.now, Need: plan.Need, Acks: plan.Need, HasGrant: true}).Admit()
	require.Equal(t, AwaitsCount, admission)
	require.Equal(t, Admitted, b.admission(b.successor()))

	b.pass(retirementTime)
	require.Equal(t, Admitted, b.admission(nil))
}

// A proxy offers both primaries. The old one replies at once, so nearly every count that is due by time goes to it.
func TestSuccessorIsCountedBeforeItsShortfallLowersTheNeed(t *testing.T) {
	b := newUncounted(t)
	old := func() *Count { return b.oldPrimary(follower("a", 0)) }
	b.sees(old())
	for range 2 {
		batch := Batch{SentAt: b.now, Need: 1, HasGrant: true}
		if b.Plan(b.now).Counts {
			batch.Count = b.successor()
		}
		b.pass(MaxWait / 2)
		batch.RepliedAt = b.now
		b.observe(batch)
	}
	require.Equal(t, Retired, b.admission(old()))
}

func TestServerThatHidesItsCountGrantsDuringARetirement(t *testing.T) {
	b := newUncounted(t)
	b.sees(b.oldPrimary(follower("a", 0)))
	b.followsSuccessor()
	b.hides()
	require.Equal(t, Admitted, b.admission(nil))
}
