package sched

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// playAll runs each history on a queue of its own.
func playAll(t *testing.T, histories map[string][]step) {
	t.Helper()
	redistest.For(t)
	for name, steps := range histories {
		t.Run(name, func(t *testing.T) { newQueueTest(t).play(steps...) })
	}
}

// The example in doc.go.
func TestFourClientsTakeTurns(t *testing.T) {
	t.Parallel()
	newQueueTest(t).play(
		step{by: "b", want: 1, queue: "b"},
		step{at: ms, by: "c", want: 1, queue: "b c"},
		step{at: 2 * ms, by: "d", want: 1, queue: "b c d"},
		step{at: 10 * ms, by: "a", free: 1, queue: "b+1 c d", notified: "b"},
		step{at: 11 * ms, by: "a", free: 1, want: 1, queue: "b+1 c d a"},
		step{at: 12 * ms, by: "b", free: 1, want: 1, taken: 1, queue: "c d a", notified: "c"},
		step{at: 20 * ms, by: "b", free: 1, queue: "c+1 d a", notified: "c"},
		step{at: 70 * ms, by: "b", free: 1, queue: "d+1 a", notified: "d"},
		step{at: 71 * ms, by: "d", free: 1, want: 1, taken: 1, queue: "a", notified: "a"},
	)
}

func TestQueueServesClientsInOrder(t *testing.T) {
	t.Parallel()
	playAll(t, map[string][]step{
		"a refused attempt adds a ticket, and a later one keeps its place": {
			{by: "a", want: 1, queue: "a", status: &Status{Place: Front}},
			{by: "b", want: 1, queue: "a b", status: &Status{Place: 2}},
			{by: "c", want: 1, queue: "a b c", status: &Status{Place: 3}},
			{at: time.Second, by: "b", want: 1, queue: "a b c", status: &Status{Place: 2}},
		},
		"a release notifies the front, and its grant the new front": {
			joins("a", "a"), joins("b", "a b"), joins("c", "a b c"),
			{by: "d", free: 1, queue: "a+1 b c", notified: "a", status: &Status{OfferEnds: 50 * ms, CheckIn: 50 * ms}},
			{at: ms, by: "a", free: 1, want: 1, taken: 1, queue: "b c", notified: "b", status: &Status{ListenIn: 50 * ms}},
			{at: 11 * ms, by: "b", want: 1, queue: "b c", status: &Status{Place: Front, ListenIn: 40 * ms}},
		},
		"an offer keeps out other waiters": {
			joins("a", "a"),
			{by: "d", free: 1, queue: "a+1", notified: "a"},
			{at: 20 * ms, by: "b", free: 1, want: 1, queue: "a+1 b", status: &Status{Place: 2, OfferEnds: 30 * ms}},
		},
		"an attempt offers what no release has announced": {
			joins("a", "a"),
			{by: "b", free: 1, want: 1, queue: "a+1 b", notified: "a", status: &Status{Place: 2, OfferEnds: 50 * ms, CheckIn: 50 * ms}},
		},
		"a call that doesn't wait takes an offered permit, and the ticket keeps its place": {
			joins("a", "a"), joins("b", "a b"),
			{by: "d", free: 1, queue: "a+1 b", notified: "a"},
			{by: "c", mode: Take, free: 1, want: 1, taken: 1, queue: "a+1 b"},
			{at: ms, by: "a", want: 1, queue: "a b", status: &Status{Place: Front}},
		},
		"a client that wants more goes to the back": {
			{by: "a", want: 1, demand: 2, queue: "a"},
			joins("b", "a b"),
			{by: "a", free: 1, want: 1, demand: 2, wantsMore: true, taken: 1, queue: "b a", notified: "b"},
		},
		"a client that leaves passes its offer on": {
			joins("a", "a"), joins("b", "a b"),
			{by: "d", free: 1, queue: "a+1 b", notified: "a"},
			{by: "a", mode: Leave, free: 1, queue: "b+1", notified: "b"},
		},
		"only the departure of the front notifies anybody": {
			joins("a", "a"), joins("b", "a b"), joins("c", "a b c"),
			{by: "b", mode: Leave, queue: "a c"},
			{by: "a", mode: Leave, queue: "c", notified: "c"},
		},
		"the final attempt of a wait removes the ticket": {
			joins("a", "a"), joins("b", "a b"),
			{by: "a", want: 1, expires: -ms, queue: "b", notified: "b", status: &Status{}},
		},
	})
}

func TestQueueOffersOnlyWhatFits(t *testing.T) {
	t.Parallel()
	playAll(t, map[string][]step{
		"as many clients as can proceed": {
			{by: "a", want: 1, demand: 2, queue: "a"},
			{by: "b", want: 1, demand: 5, queue: "a b"},
			joins("c", "a b c"),
			{by: "d", free: 4, queue: "a+2 b+2 c", notified: "a b"},
		},
		"a later release goes to the next client": {
			joins("a", "a"), joins("b", "a b"),
			{by: "d", free: 1, queue: "a+1 b", notified: "a"},
			{at: 10 * ms, by: "d", free: 2, queue: "a+1 b+1", notified: "b", status: &Status{OfferEnds: 40 * ms, CheckIn: 50 * ms}},
		},
		"a newcomer takes what the others can't use": {
			joins("a", "a"),
			{by: "b", free: 2, want: 1, taken: 1, queue: "a+1", notified: "a"},
		},
		"a semaphore skips a large request": {
			{by: "a", want: 3, queue: "a"},
			joins("b", "a b"),
			{by: "d", free: 2, queue: "a b+1", notified: "b"},
			{by: "b", free: 2, want: 1, taken: 1, queue: "a"},
			{by: "d", free: 3, queue: "a+3", notified: "a"},
		},
		"a limiter saves up for a large request": {
			{by: "a", want: 3, capacity: 5, queue: "a"},
			{by: "b", free: 2, want: 1, capacity: 5, queue: "a b", status: &Status{Place: 2, OfferEnds: 10 * time.Second}},
			{by: "b", free: 4, want: 1, capacity: 5, taken: 1, queue: "a+3", notified: "a"},
		},
		"a limiter tells its second that it is next": {
			{by: "a", want: 1, capacity: 5, queue: "a"},
			{by: "b", want: 1, capacity: 5, queue: "a b"},
			{by: "c", want: 1, capacity: 5, queue: "a b c"},
			{by: "d", want: 1, capacity: 5, queue: "a b c d"},
			{by: "a", free: 1, want: 1, capacity: 5, taken: 1, queue: "b c d", notified: "b c"},
		},
		"a limiter skips a request above its rate": {
			{by: "a", want: 6, capacity: 6, queue: "a"},
			{by: "b", free: 2, want: 1, capacity: 5, taken: 1, queue: "a"},
		},
		"a negative number of permits": {
			joins("a", "a"),
			{by: "b", free: -2, want: 1, queue: "a b"},
		},
	})
}

func TestQueueMovesPastClientsThatCannotUseAnOffer(t *testing.T) {
	t.Parallel()
	playAll(t, map[string][]step{
		"an offer lapses after its grace": {
			joins("a", "a"), joins("b", "a b"),
			{by: "d", free: 1, queue: "a+1 b", notified: "a"},
			{at: 49 * ms, by: "d", free: 1, queue: "a+1 b", status: &Status{OfferEnds: ms}},
			{at: 50 * ms, by: "d", free: 1, queue: "b+1", notified: "b"},
			{at: 60 * ms, by: "a", free: 1, want: 1, queue: "b+1 a"},
		},
		"a late client gets its permit if nobody has moved the queue on": {
			joins("a", "a"), joins("b", "a b"),
			{by: "d", free: 1, queue: "a+1 b", notified: "a"},
			{at: time.Second, by: "a", free: 1, want: 1, taken: 1, queue: "b", notified: "b"},
		},
		"an offer lapses if the clock is set back": {
			joins("a", "a"), joins("b", "a b"),
			{by: "d", free: 1, queue: "a+1 b", notified: "a"},
			{at: -time.Hour, by: "d", free: 1, queue: "b+1", notified: "b"},
		},
		"killed clients cost no grace": {
			joins("x", "x"), joins("y", "x y"), joins("a", "x y a"),
			{by: "d", free: 1, queue: "a+1", notified: "a"},
		},
		"a client whose subscription is on the way gets its offer": {
			{by: "x", want: 1, subscribing: true, queue: "x"},
			joins("a", "x a"),
			{by: "d", free: 1, released: true, queue: "x+1 a"},
		},
		"a front on the shared channel is gone if a release reaches nobody": {
			{by: "x", want: 1, subscribing: true, shared: true, queue: "x"},
			joins("a", "x a"),
			{by: "d", free: 1, released: true, queue: "a+1", notified: "a"},
		},
		"every client counts as alive where subscribers can't be counted": {
			{by: "x", want: 1, shared: true, cannotCount: true, queue: "x"},
			joins("a", "x a"),
			{by: "d", free: 1, released: true, cannotCount: true, queue: "x+1 a"},
		},
		"an expired ticket is removed": {
			{by: "a", want: 1, expires: time.Second, queue: "a"},
			joins("b", "a b"),
			{at: time.Second - ms, by: "d", queue: "a b"},
			{at: time.Second, by: "d", free: 1, queue: "b+1", notified: "b"},
		},
		"expired tickets behind a live front are removed at its poll": {
			joins("a", "a"),
			{by: "x", want: 1, expires: time.Second, queue: "a x"},
			{by: "y", want: 1, expires: time.Second, queue: "a x y"},
			{at: time.Second, by: "a", want: 1, queue: "a"},
		},
		"a ticket near its deadline gets only what nobody else wants": {
			{by: "a", want: 1, useful: time.Second, queue: "a"},
			joins("b", "a b"),
			{at: time.Second, by: "d", free: 1, queue: "b+1 a", notified: "b"},
			{at: time.Second, by: "c", free: 1, want: 1, queue: "b+1 c a"},
			{at: time.Second, by: "d", free: 3, queue: "b+1 c+1 a+1", notified: "c a"},
		},
		"of those passed over, the one with the most time left is first": {
			{by: "a", want: 1, useful: ms, expires: time.Second, queue: "a"},
			{by: "b", want: 1, useful: ms, expires: 2 * time.Second, queue: "a b"},
			{at: ms, by: "d", free: 1, queue: "b+1 a", notified: "b"},
		},
		"a new caller brings back a ticket that was passed over": {
			{by: "a", want: 1, useful: ms, queue: "a"},
			joins("b", "a b"),
			{at: ms, by: "d", queue: "b a", notified: "b"},
			{at: ms, by: "a", want: 1, useful: -ms, queue: "b a"},
			{at: ms, by: "c", want: 1, queue: "b c a"},
			{at: ms, by: "a", want: 1, queue: "b c a"},
			{at: ms, by: "d", want: 1, queue: "b c a d"},
		},
	})
}

func TestQueueGivesOutsidersATicket(t *testing.T) {
	t.Parallel()
	playAll(t, map[string][]step{
		"the releaser waits for a short grace": {
			{by: "a", free: 1, released: true, subscribers: 1, queue: "*+1"},
			{at: ms, by: "a", free: 1, want: 1, queue: "*+1 a", status: &Status{Place: Front, OfferEnds: 2 * ms, ListenIn: 52 * ms}},
			{at: 3 * ms, by: "a", free: 1, want: 1, taken: 1},
		},
		"they get no other ticket during the pause": {
			{by: "a", free: 1, released: true, subscribers: 1, queue: "*+1"},
			{at: 9 * ms, by: "a", free: 1, released: true, subscribers: 1},
			{at: 10 * ms, by: "a", free: 1, released: true, subscribers: 1, queue: "*+1"},
		},
		"each is left one permit if no other client waits": {
			{by: "a", free: 5, released: true, subscribers: 2, queue: "*+2"},
			{by: "a", free: 5, want: 3, taken: 3, queue: "*+2"},
		},
		"they queue behind the clients that wait": {
			joins("a", "a"),
			{by: "d", free: 1, released: true, subscribers: 1, queue: "a+1 *", notified: "a"},
			joins("b", "a+1 * b"),
			{by: "a", free: 1, want: 1, taken: 1, queue: "* b", notified: "b"},
			{by: "a", free: 1, released: true, subscribers: 1, queue: "*+1125899906842624 b", notified: "b"},
			{at: 3 * ms, by: "b", free: 1, want: 1, taken: 1},
		},
		"the front and the releaser are no outsiders": {
			{by: "a", want: 1, shared: true, queue: "a"},
			{by: "d", free: 1, released: true, subscribers: 2, shared: true, queue: "a+1", notified: "a"},
		},
		"there are none where subscribers can't be counted": {
			{by: "a", free: 1, released: true, subscribers: 1, cannotCount: true},
		},
	})
}

func TestQueueOffersToEveryClientThatFits(t *testing.T) {
	t.Parallel()
	const clients = 60
	q := newQueueTest(t)
	for i := range clients {
		q.run(step{by: "x" + strconv.Itoa(i), want: 1, subscribing: true})
	}
	q.run(step{by: "d", free: clients})
	require.Equal(t, clients, strings.Count(q.look(), "+1"))
}

// In a burst, every command would otherwise read all tickets that have an offer.
func TestQueueDefersOffersWhileManyAreOpen(t *testing.T) {
	t.Parallel()
	const many = 16
	q := newQueueTest(t)
	for i := range 2 * many {
		q.run(step{by: "x" + strconv.Itoa(i), want: 1, subscribing: true})
	}
	q.run(step{by: "d", free: many + 1})
	q.run(step{by: "d", free: 2 * many})
	require.Equal(t, many+1, strings.Count(q.look(), "+1"), "offers after the second release")

	require.EqualValues(t, 1, q.run(step{by: "x0", want: 1, free: 2 * many}).taken)
	require.Equal(t, 2*many-1, strings.Count(q.look(), "+1"), "offers once one is taken")
}

func TestQueueRemovesDeadTicketsInBoundedBatches(t *testing.T) {
	t.Parallel()
	q := newQueueTest(t)
	for i := range 150 {
		q.run(step{by: "x" + strconv.Itoa(i), want: 1, expires: time.Second})
	}
	q.run(step{by: "a", want: 1})

	out := q.run(step{at: time.Second, by: "d", free: 1})
	require.Len(t, strings.Fields(q.look()), 51)
	require.Positive(t, out.status.CheckIn, "the follow-up must continue")
	q.play(step{at: time.Second, by: "d", free: 1, queue: "a+1", notified: "a"})
}

func TestQueueKeysExpireWithTheLastTicket(t *testing.T) {
	t.Parallel()
	q := newQueueTest(t)
	requireTTL := func(want time.Duration, s step) {
		t.Helper()
		for _, ttl := range q.run(s).ttls {
			require.InDelta(t, want.Milliseconds(), ttl, 60_000)
		}
	}
	requireTTL(2*time.Hour, step{by: "a", want: 1, expires: 2 * time.Hour})
	requireTTL(2*time.Hour, step{by: "b", want: 1, expires: time.Hour})
	requireTTL(time.Hour, step{at: time.Hour, by: "d"})
	require.Equal(t, [2]int64{-2, -2}, q.run(step{at: time.Hour, by: "a", mode: Leave}).ttls, "the queue is empty")

	q.run(step{by: "a", want: 1})
	ttls := q.run(step{by: "a", free: 1, want: 1}).ttls
	require.EqualValues(t, -2, ttls[0])
	require.LessOrEqual(t, ttls[1], int64(50), "the header outlasts a grant by one grace")
	require.NotEqualValues(t, -1, ttls[1])
}

func TestQueueRecoversFromCorruptValues(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	release := func(queue, notified string) step { return step{by: "d", free: 1, queue: queue, notified: notified} }
	for name, c := range map[string]struct {
		damage func(q *queueTest)
		next   step
	}{
		"a ticket is garbage":  {func(q *queueTest) { q.do("HSET", q.ticketsKey, "a", "1,2,x") }, release("b+1", "b")},
		"a ticket is missing":  {func(q *queueTest) { q.do("HDEL", q.ticketsKey, "a") }, release("b+1", "b")},
		"a member is unknown":  {func(q *queueTest) { q.do("ZADD", q.key, "-inf", "x") }, release("a+1 b", "a")},
		"a member is empty":    {func(q *queueTest) { q.do("ZADD", q.key, 0, "") }, release("a+1 b", "a")},
		"a member is missing":  {func(q *queueTest) { q.do("ZREM", q.key, "b") }, joins("b", "a b")},
		"the header is broken": {func(q *queueTest) { q.do("HSET", q.ticketsKey, "", "x") }, step{at: ms, by: "c", want: 1, queue: "a b c", notified: "a"}},
		"the hash is missing":  {func(q *queueTest) { q.do("DEL", q.ticketsKey) }, step{at: ms, by: "c", free: 1, want: 1, taken: 1}},
		"the header never expires": {
			func(q *queueTest) { q.do("HSET", q.ticketsKey, "", "0,0,0,"+strings.Repeat("9", 30)+",a") },
			step{by: "b", want: 1, queue: "a b", status: &Status{Place: 2}},
		},
		"an offer never ends": {
			func(q *queueTest) {
				q.do("HSET", q.ticketsKey, "a", "1,1,9000000000000,9000000000000,9000000000000,1,0,1,9000000000000")
			},
			release("b+1", "b"),
		},
		"a ticket wants nothing": {
			func(q *queueTest) { q.do("HSET", q.ticketsKey, "a", "0,0,9000000000000,9000000000000,50,1,0,0,0") },
			release("a+1 b", "a"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newQueueTest(t)
			q.play(joins("a", "a"), joins("b", "a b"))
			c.damage(q)
			q.play(c.next)
		})
	}
}

// requireRace checks that attempts get the given status, and take what is free regardless of the queue.
func (q *queueTest) requireRace(place Place) {
	q.t.Helper()
	for range 2 {
		require.Equal(q.t, Status{Place: place}, q.run(step{by: "b", want: 1}).status)
		require.EqualValues(q.t, 1, q.run(step{by: "b", free: 1, want: 1}).taken)
	}
}

func TestQueueOfAnotherTypeIsDeniedAndLeftAlone(t *testing.T) {
	t.Parallel()
	q := newQueueTest(t)
	for _, key := range []string{q.key, q.ticketsKey} {
		q.do("SET", key, "other")
		q.requireRace(Denied)
		require.Equal(t, "other", q.admin.Get(t.Context(), key).Val())
		require.EqualValues(t, 1, q.admin.Del(t.Context(), q.key, q.ticketsKey).Val())
	}
}

func TestQueueWithoutAPermissionIsARace(t *testing.T) {
	t.Parallel()
	srv := redistest.For(t)
	for _, rule := range []string{"-hmget", "-zrank", "-hset", "-zadd", "-zrange"} {
		t.Run(rule, func(t *testing.T) {
			q := newQueueTest(t)
			q.do("ACL", "SETUSER", rule, "on", ">password", "~*", "&*", "+@all", rule)
			q.rdb = srv.Client(t, func(o *redis.Options) { o.Username, o.Password = rule, "password" })
			require.NotContains(t, q.run(step{by: "b", want: 1}).ttls, int64(-1), "a key has no expiry")
			q.do("DEL", q.key, q.ticketsKey)
			q.requireRace(Denied)
		})
	}
}

func TestQueueWorksWithoutPublish(t *testing.T) {
	t.Parallel()
	srv := redistest.For(t)
	for _, rule := range []string{"-publish", "resetchannels"} {
		t.Run(rule, func(t *testing.T) {
			q := newQueueTest(t)
			user := "cluster-app" + rule // the refusal quotes it, but isn't about a cluster
			q.do("ACL", "SETUSER", user, "on", ">password", "~*", "&*", "+@all", rule)
			q.rdb = srv.Client(t, func(o *redis.Options) { o.Username, o.Password = user, "password" })
			first := q.run(step{by: "b", want: 1}).status
			require.Equal(t, Front, first.Place)
			require.True(t, first.IsUnpublished)
			q.play(
				joins("c", "b c"),
				step{at: ms, by: "a", free: 1, released: true, queue: "b+1 c"},
				step{at: 2 * ms, by: "a", want: 1, free: 1, queue: "b+1 c a"},
				step{at: 3 * ms, by: "b", want: 1, free: 1, taken: 1, queue: "c a"},
			)
		})
	}
}

func TestStatusReportsARefusedPublishForASecond(t *testing.T) {
	t.Parallel()
	q := newQueueTest(t)
	q.do("ACL", "SETUSER", "silent", "on", ">password", "~*", "resetchannels", "+@all")
	silent := redistest.For(t).Client(t, func(o *redis.Options) { o.Username, o.Password = "silent", "password" })
	before := q.run(step{by: "a", want: 1})
	require.False(t, before.status.HasSilentRival)
	require.False(t, q.admin.HExists(t.Context(), q.ticketsKey, "!").Val())

	q.rdb = silent
	require.True(t, q.run(step{by: "b", want: 1, expires: ms}).status.IsUnpublished)
	q.rdb = q.admin
	for _, c := range []struct {
		at   time.Duration
		want bool
	}{{ms, true}, {999 * ms, true}, {time.Second, false}, {-time.Minute, false}} { // at last, the clock is set back
		require.Equal(t, c.want, q.run(step{at: c.at, by: "a", want: 1}).status.HasSilentRival, c.at)
	}

	q.rdb = silent
	q.run(step{at: 2 * time.Second, by: "b", want: 1})
	q.run(step{at: 2 * time.Second, by: "a", mode: Leave})
	require.Equal(t, [2]int64{-2, -2}, q.run(step{at: 2 * time.Second, by: "b", mode: Leave}).ttls, "the field keeps no key alive")
}

func TestQueueDoesNotExemptAnAcquireFromMaxmemory(t *testing.T) {
	t.Parallel()
	q := newQueueTest(t)
	q.play(step{by: "a", want: 1, expires: ms, queue: "a"}, joins("b", "a b"))
	q.do("CONFIG", "SET", "maxmemory", 1)

	for range 2 { // removing the dead ticket first would let every later write pass
		for _, client := range []string{"b", "c"} {
			_, err := q.send(step{at: ms, by: client, free: 2, want: 1}, 0)
			require.ErrorContains(t, err, "OOM")
			require.Equal(t, Status{}, q.run(step{at: ms, by: client, want: 1}).status, "it isn't denied for good")
		}
		require.Equal(t, "a b", q.look())
	}
}
