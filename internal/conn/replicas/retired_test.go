package replicas

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// forkOffset is the first offset of the old primary that the promoted replica has missed.
const forkOffset = 101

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

func (b *bench) oldPrimary(offset int, replicas ...string) *Count {
	return b.parsed(fmt.Sprint("master_replid:first\nmaster_repl_offset:", offset), replicas...)
}

func (b *bench) successor() *Count {
	return b.parsed(fmt.Sprint("master_replid:second\nmaster_replid2:first\nsecond_repl_offset:", forkOffset))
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

func TestRetiredPrimaryReturnsWithItsEarlierNeed(t *testing.T) {
	both := []string{follower("promoted", 1), follower("other", 0)}
	b := newUncounted(t)
	b.sees(b.oldPrimary(50, both...))
	b.sees(b.oldPrimary(200, follower("other", 0)))
	b.followsSuccessor()

	b.pass(lagError - 1)
	require.Equal(t, Retired, b.admission(b.oldPrimary(300, both...)), "those acknowledgments may precede the failover")
	b.pass(1)
	require.Equal(t, Outdated, b.admission(b.oldPrimary(300, both...)), "that grant has waited for no replica")
	b.is(Steady, 2)
	require.Equal(t, Admitted, b.admission(b.oldPrimary(300, both...)))

	b.sees(b.successor())
	require.Equal(t, Retired, b.admission(b.oldPrimary(300, both...)), "the successor is still a primary")
}

func TestRetiredPrimaryDoesNotReturnWhileItsSuccessorMayBeAPrimary(t *testing.T) {
	promoted, other := follower("promoted", 0), follower("other", 0)
	const synchronizing = "ip=promoted,port=1,state=wait_bgsave,offset=0,lag=0"
	for name, test := range map[string]struct {
		offset        int           // of the old primary's first count
		rest          time.Duration // between that count and the successor's
		before, after []string
	}{
		"only the other replica follows":      {50, 0, []string{promoted, other}, []string{other}},
		"a third replica makes up the number": {50, 0, []string{promoted, other}, []string{other, follower("third", 0)}},
		"the promoted one is cut off":         {50, 0, []string{promoted, other}, []string{follower("promoted", 2), other}},
		"the promoted one synchronizes":       {50, 0, []string{promoted, other}, []string{synchronizing, other}},
		"counted only after the failover":     {200, 0, []string{other}, []string{other}},
		"the same, without a write":           {forkOffset - 1, 0, []string{other}, []string{other}},
		"counted before it was online":        {50, 0, []string{synchronizing, other}, []string{other}},
		"counted long before it joined":       {50, retirementTime, []string{other}, []string{other}},
	} {
		b := newUncounted(t)
		b.sees(b.oldPrimary(test.offset, test.before...))
		b.pass(test.rest)
		b.followsSuccessor()
		b.pass(10 * time.Second)
		require.Equal(t, Retired, b.admission(b.oldPrimary(300, test.after...)), name)
	}
}
