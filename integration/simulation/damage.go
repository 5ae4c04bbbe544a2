package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/internal/base/keys"
)

// queueKeys are the keys of a name's queue of clients.
type queueKeys struct {
	order   string // sorted set of ticket IDs
	tickets string // hash: ticket ID -> integers, separated by commas; "" -> the header
}

// queue returns the keys of the queue of the i-th name.
func (w *world) queue(i int) queueKeys {
	order := keys.Private(w.name(i), "queue")
	return queueKeys{order, order + ":tickets"}
}

// damage is a fault that deletes or corrupts a queue of clients. The queue grants nothing, so the history records
// damage as harmless: it excuses no second holder, error, loss or hang.
type damage struct {
	what string
	do   func(q damagedQueue) error
}

// damagedQueue is a queue while no command runs. Earlier damage may have left anything in its keys.
type damagedQueue struct {
	queueKeys
	*rand.Rand
	db  *miniredis.RedisDB
	now time.Time // on the server
}

// damageLifetime is the expiry of damaged keys. It is so long that it rescues no waiter.
const damageLifetime = time.Hour

var damages = []damage{
	{"the queue is deleted", func(q damagedQueue) error {
		q.db.Del(q.order)
		q.db.Del(q.tickets)
		return nil
	}},
	{"one key of the queue is deleted", func(q damagedQueue) error {
		q.db.Del(pick(q.Rand, q.order, q.tickets))
		return nil
	}},
	{"a key of the queue gets another type", func(q damagedQueue) error {
		key := pick(q.Rand, q.order, q.tickets)
		q.db.Del(key)
		if q.IntN(2) == 0 {
			return q.db.Set(key, "garbage")
		}
		_, err := q.db.Push(key, "garbage")
		return err
	}},
	{"tickets are replaced by garbage", func(q damagedQueue) error {
		q.rewrite(func(ticket string) string {
			return pick(q.Rand, ticket, "", "garbage", ",,,,,,,,", "\x00\xff%s", ticket[:len(ticket)/2], ticket+","+ticket)
		})
		return nil
	}},
	{"numbers in tickets are replaced", func(q damagedQueue) error {
		q.rewriteNumbers(func(n string) string {
			if q.IntN(3) > 0 {
				return n
			}
			return pick(q.Rand, "0", "1", "-1", "1000000", "0.5", "1e300", "nan", "inf", "99999999999999999999", q.farFuture())
		})
		return nil
	}},
	{"times in tickets move far ahead", func(q damagedQueue) error {
		q.rewriteNumbers(func(n string) string {
			if len(n) < len(strconv.FormatInt(q.now.UnixMilli(), 10)) {
				return n
			}
			return q.farFuture()
		})
		return nil
	}},
	{"foreign members lead the queue", func(q damagedQueue) error {
		far := q.farFuture()
		var wrong []error
		for i := range pick(q.Rand, 1, 3, 40) {
			id := fmt.Sprint("foreign-", i)
			ticket := pick(q.Rand,
				"", // none
				fmt.Sprintf("1,1,%s,%[1]s,50,1,0,0,0", far),       // waits forever
				fmt.Sprintf("1,1,%s,%[1]s,50,1,0,1,%[1]s", far),   // has an offer that never ends
				fmt.Sprintf("1,9,%s,%[1]s,86400000,1,1,0,0", far), // asks for a day to answer
			)
			wrong = append(wrong, q.place(id, float64(-1-i)))
			if ticket != "" && q.db.Type(q.tickets) == "hash" {
				q.db.HSet(q.tickets, id, ticket)
			}
		}
		return errors.Join(wrong...)
	}},
	{"the queue is shuffled", func(q damagedQueue) error {
		if q.db.Type(q.order) != "zset" {
			return nil
		}
		ids, err := q.db.ZMembers(q.order)
		for _, id := range ids {
			err = errors.Join(err, q.place(id, pick(q.Rand, 0, -1e18, 1e18, q.Float64(), float64(q.IntN(1000)))))
		}
		return err
	}},
}

func (q damagedQueue) farFuture() string {
	return strconv.FormatInt(q.now.AddDate(10, 0, 0).UnixMilli(), 10)
}

// place puts a member at a position, unless the key is gone or has another type.
func (q damagedQueue) place(id string, score float64) error {
	if q.db.Type(q.order) != "zset" {
		return nil
	}
	_, err := q.db.ZAdd(q.order, score, id)
	return err
}

// rewrite replaces each ticket, and the header.
func (q damagedQueue) rewrite(change func(ticket string) string) {
	ids, err := q.db.HKeys(q.tickets)
	if err != nil { // the key is gone or has another type
		return
	}
	for _, id := range ids {
		q.db.HSet(q.tickets, id, change(q.db.HGet(q.tickets, id)))
	}
}

// rewriteNumbers replaces each number of each ticket and of the header.
func (q damagedQueue) rewriteNumbers(change func(number string) string) {
	q.rewrite(func(ticket string) string {
		numbers := strings.Split(ticket, ",")
		for i, n := range numbers {
			numbers[i] = change(n)
		}
		return strings.Join(numbers, ",")
	})
}

// action returns the damage as a fault. It is postponed until a queue exists.
func (d damage) action() action {
	return action{what: d.what, do: func(w *world, c *client, _ []byte, f fault) link.Fate {
		if !w.damageQueues(d, rand.New(rand.NewPCG(w.seed, uint64(f.lasts)))) {
			c.postpone(f)
		}
		return link.Fate{}
	}}
}

// damageQueues damages each queue that exists, and reports whether there was one.
func (w *world) damageQueues(d damage, r *rand.Rand) (done bool) {
	w.server.Exclusively(func() {
		db := w.server.DB()
		for i := range w.kind.names {
			q := damagedQueue{w.queue(i), r, db, w.server.Now()}
			if !db.Exists(q.order) {
				continue
			}
			done = true
			if err := d.do(q); err != nil {
				w.record.report(history.Judge, fmt.Errorf("inject the fault %q: %w", d.what, err))
			}
			for _, key := range []string{q.order, q.tickets} {
				if db.Exists(key) {
					db.SetTTL(key, damageLifetime)
				}
			}
		}
	})
	if done {
		w.record.fault(history.Event{What: d.what, Harmless: true})()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.damaged = true
	}
	return done
}
