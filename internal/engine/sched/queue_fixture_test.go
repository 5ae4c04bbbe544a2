package sched

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const ms = time.Millisecond

// driver uses queue.lua as the scripts of the primitives do, but at a time that the test chooses. It returns the
// permits that it took, the status, and the TTLs of both keys. It then removes the TTLs, because they run in real time.
var driver = redis.NewScript(Script + `
local now, free, want, taken = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local wants_more, capacity, subscribers = ARGV[5] == '1', ARGV[6] ~= '0' and tonumber(ARGV[6]), tonumber(ARGV[7])
local queue = load_queue().open(ARGV[8], ARGV[9], now)
if subscribers >= 0 then
  queue:released(subscribers)
end
if want > 0 and taken == 0 and queue:share(free, capacity) >= want then
  redis.call('SET', KEYS[1], 'taken')
  taken = want
end
local status = queue:settle(free - taken, capacity, want > 0 and taken, want > 0 and (taken == 0 or wants_more) and want)
local reply = { taken, status }
for _, key in ipairs({ ARGV[8], ARGV[8] .. ':tickets' }) do
  reply[#reply + 1] = redis.call('PTTL', key)
  redis.call('PERSIST', key)
end
return reply
`)

// epoch is the server time at which a history begins.
const epoch = 1_700_000_000_000

// step is one command of a history, and what it must result in.
type step struct {
	at time.Duration
	by string // the client; a to d are subscribed to their own channels, and no other is

	mode            Mode // zero means Wait if want is set, and Offer otherwise
	free, capacity  int64
	want, demand    int64 // zero demand means want
	wantsMore       bool  // another request waits after a grant
	released        bool
	subscribers     int64         // that the release reached
	useful, expires time.Duration // zero means 10 s
	subscribing     bool          // its own subscription isn't confirmed
	shared          bool
	cannotCount     bool
	arrival         int64 // that the client remembers

	taken    int64
	queue    string  // the tickets in order, as in "a+2 b", where a has an offer of 2
	notified string  // the subscribed clients that got a message, in order
	status   *Status // nil if it doesn't matter
}

// joins is an attempt for one permit while none is free.
func joins(client, queue string) step { return step{by: client, want: 1, queue: queue} }

// queueTest runs commands on the queue of one name.
type queueTest struct {
	t               *testing.T
	admin, rdb      *redis.Client // rdb runs the script
	name            Name
	key, ticketsKey string
	messages        *redis.PubSub
}

func newQueueTest(t *testing.T) *queueTest {
	t.Helper()
	rdb := redistest.For(t).Client(t)
	name := Name{Key: t.Name(), Channel: "channel:" + t.Name()}
	q := &queueTest{t: t, admin: rdb, rdb: rdb, name: name, key: QueueKey(name.Key), ticketsKey: QueueKey(name.Key) + ":tickets"}
	channels := []string{q.channel("a"), q.channel("b"), q.channel("c"), q.channel("d"), q.channel("end")}
	q.messages = rdb.Subscribe(t.Context(), channels...)
	t.Cleanup(func() { require.NoError(t, q.messages.Close()) })
	for range channels {
		_, err := q.messages.Receive(t.Context())
		require.NoError(t, err)
	}
	return q
}

func (q *queueTest) channel(client string) string {
	return q.name.Channel + ":holdfast:{" + client + "}"
}

// outcome is a reply of the driver.
type outcome struct {
	taken  int64
	status Status
	ttls   [2]int64 // in ms, as PTTL returns them
}

// send runs a command. If taken is set, it is the duplicate of a command that took so many permits.
func (q *queueTest) send(s step, taken int64) (outcome, error) {
	r := Request{
		Mode: s.mode, Pause: 10 * ms, name: q.name, clientID: s.by, demand: cmp.Or(s.demand, s.want), grace: 50 * ms,
		useful: cmp.Or(s.useful, 10*time.Second), expires: cmp.Or(s.expires, 10*time.Second), shared: s.shared, arrival: s.arrival,
	}
	if r.Mode == "" && s.want > 0 {
		r.Mode = Wait
	}
	r.Mode = cmp.Or(r.Mode, Offer)
	if !s.cannotCount {
		r.gap, r.own = 3*ms, !s.subscribing
	}
	if !s.released {
		s.subscribers = -1
	}
	var argv []any
	for text := range r.Args(epoch+s.at.Milliseconds(), s.free, s.want, taken, s.wantsMore, s.capacity, s.subscribers).All() {
		argv = append(argv, text)
	}
	reply, err := driver.Run(q.t.Context(), q.rdb, []string{q.name.Key}, argv...).Slice()
	if err != nil {
		return outcome{}, err
	}
	return outcome{reply[0].(int64), ParseStatus(reply[1].(string)), [2]int64{reply[2].(int64), reply[3].(int64)}}, nil
}

func (q *queueTest) run(s step) outcome {
	q.t.Helper()
	out, err := q.send(s, 0)
	require.NoError(q.t, err)
	return out
}

// play runs each step twice. The duplicate must change no ticket's place or offer, and notify nobody.
func (q *queueTest) play(steps ...step) {
	q.t.Helper()
	for i, s := range steps {
		out := q.run(s)
		require.Equal(q.t, s.taken, out.taken, "step %d: taken", i)
		require.Equal(q.t, s.queue, q.look(), "step %d: queue", i)
		require.Equal(q.t, s.notified, q.notified(), "step %d: notified", i)
		require.NotContains(q.t, out.ttls, int64(-1), "step %d: a key has no expiry", i)
		if s.status != nil {
			out.status.Arrival = 0 // see recovery_test.go
			require.Equal(q.t, *s.status, out.status, "step %d: status", i)
		}

		again, err := q.send(s, out.taken)
		require.NoError(q.t, err)
		require.Equal(q.t, s.taken, again.taken, "duplicate of step %d: taken", i)
		require.Equal(q.t, s.queue, q.look(), "duplicate of step %d: queue", i)
		require.Empty(q.t, q.notified(), "duplicate of step %d: notified", i)
		require.NotContains(q.t, again.ttls, int64(-1), "duplicate of step %d: a key has no expiry", i)
		require.Equal(q.t, out.status.Place, again.status.Place, "duplicate of step %d: place", i)
	}
}

// look describes the queue; see step. It also checks that the hash has no tickets besides these.
func (q *queueTest) look() string {
	q.t.Helper()
	ids, err := q.admin.ZRange(q.t.Context(), q.key, 0, -1).Result()
	require.NoError(q.t, err)
	tickets, err := q.admin.HGetAll(q.t.Context(), q.ticketsKey).Result()
	require.NoError(q.t, err)
	delete(tickets, "")
	delete(tickets, "+")
	delete(tickets, "!")
	for i, id := range ids {
		if fields := strings.Split(tickets[id], ","); len(fields) == 9 && fields[7] != "0" {
			ids[i] += "+" + fields[7]
		}
		delete(tickets, id)
	}
	require.Empty(q.t, tickets, "tickets that aren't in the queue")
	return strings.Join(ids, " ")
}

// notified returns the clients that got a message since the last call.
func (q *queueTest) notified() string {
	q.t.Helper()
	require.NoError(q.t, q.admin.Publish(q.t.Context(), q.channel("end"), "").Err())
	var clients []string
	for {
		message, err := q.messages.ReceiveMessage(q.t.Context())
		require.NoError(q.t, err)
		client := strings.Trim(message.Channel[strings.LastIndexByte(message.Channel, '{'):], "{}")
		if client == "end" {
			return strings.Join(clients, " ")
		}
		clients = append(clients, client)
	}
}

// do runs a command that must succeed.
func (q *queueTest) do(args ...any) {
	q.t.Helper()
	require.NoError(q.t, q.admin.Do(q.t.Context(), args...).Err())
}
