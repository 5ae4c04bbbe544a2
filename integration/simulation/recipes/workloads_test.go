package recipes

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// Order is that of the guide.
type Order struct{ ID string }

// The functions that the recipes leave to their readers.
type (
	step          = func(context.Context) error
	namedStep     = func(context.Context, string) error
	orderStep     = func(context.Context, Order) error
	limitSource   = func(tenant string) (int64, context.Context)
	meteredCall   = func(context.Context) (used int64, retryAfter time.Duration, err error)
	reportBuilder = func(context.Context, time.Time) (string, error)
	follower      = func(ctx context.Context, feed string, handle namedStep) error
	refresher     = func(ctx context.Context, tenant string) (Token, error)
	priceLoader   = func(context.Context) (int64, bool, error)
	priceCreator  = func(context.Context) (int64, error)
	charger       = func(context.Context, Order) ([]byte, error)
)

// requests returns a workload of requests, which have a deadline. It is done when ten have succeeded in the calm period.
func (t *trial) requests(length time.Duration, c callers, call func(context.Context, *holdfast.Client) error) workload {
	var successes atomic.Int32
	return workload{length, func(p *pod) {
		p.repeat(c, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
			defer cancel()
			isCalm := t.isCalm.Load()
			err := call(ctx, p.client)
			if err == nil && isCalm {
				successes.Add(1)
			}
			return err
		})
	}, func() bool { return successes.Load() >= 10 }}
}

// beside returns w with further goroutines in each process.
func (w workload) beside(start func(p *pod)) workload {
	return workload{w.length, func(p *pod) {
		w.start(p)
		start(p)
	}, w.isDone}
}

// filledQueue returns a queue with n messages, one for each interval, and their texts.
func (t *trial) filledQueue(prefix string, n int, interval time.Duration) (q *queue, texts []string) {
	q = &queue{trial: t}
	for i := range n {
		texts = append(texts, prefix+strconv.Itoa(i))
		q.add(texts[i], time.Duration(i)*interval)
	}
	return q, texts
}

func deposits(recipe func(context.Context, *holdfast.Client, *bank, string, int64) error) func(*trial) workload {
	return func(t *trial) workload {
		b := &bank{t, make(map[string]int64)}
		return t.requests(4*time.Second, callers{2, 200 * time.Millisecond, 200 * time.Millisecond}, func(ctx context.Context, c *holdfast.Client) error {
			return recipe(ctx, c, b, "ann", 1)
		})
	}
}

func queuedJobs(recipe func(context.Context, *holdfast.Client, string, Order, orderStep, orderStep) error) func(*trial) workload {
	return func(t *trial) workload {
		carrier := newProvider(t)
		q, orders := t.filledQueue("order", 16, 2*time.Second)
		ship := func(ctx context.Context, o Order) error {
			return carrier.call(ctx, "acme", o.ID, t.upTo(6*time.Second))
		}
		requeue := func(_ context.Context, o Order) error {
			if !carrier.hasDone(o.ID) { // or the duplicates would multiply
				q.add(o.ID, time.Second)
			}
			return nil
		}
		return workload{30 * time.Second, func(p *pod) {
			p.repeat(callers{1, 400 * time.Millisecond, 3 * time.Second}, func(ctx context.Context) error {
				return q.deliver(ctx, func(ctx context.Context, id string) error {
					return recipe(ctx, p.client, "acme", Order{id}, ship, requeue)
				})
			})
		}, func() bool { return carrier.hasDone(orders...) }}
	}
}

// The limit alternates between 1 and 2. A call goes to the end of the queue at a change, so each other caller can overtake it once
// in its own turn and once at each change.
func changingLimits(recipe func(context.Context, *holdfast.Client, string, limitSource, step) error) func(*trial) workload {
	const period, each = 30 * time.Second, 2
	return func(t *trial) workload {
		began := time.Now()
		periodOf := func(at time.Time) int { return int(at.Sub(began) / period) }
		limitOf := func(string) (int64, context.Context) {
			n := periodOf(time.Now())
			changed, cancel := context.WithDeadline(context.Background(), began.Add(time.Duration(n+1)*period))
			t.Cleanup(cancel)
			return int64(2 - n%2), changed
		}
		var started, running int
		return t.requests(time.Minute, callers{each, 10 * time.Millisecond, 8 * time.Second}, func(ctx context.Context, c *holdfast.Client) error {
			var before int
			t.locked(func() { before = started })
			arrival := time.Now()
			return recipe(ctx, c, "acme", limitOf, func(ctx context.Context) error {
				t.locked(func() {
					if running++; running > 2 {
						t.violateLocked(overlap, "acme", "%d calls", running)
					}
					turns := 2 + periodOf(time.Now()) - periodOf(arrival)
					if started++; started-before > turns*each*len(t.pods) {
						t.violateLocked(lostPlace, "acme", "%d calls have gone first in %v", started-before, time.Since(arrival))
					}
				})
				defer t.locked(func() { running-- })
				return t.send(ctx, request{subject: "acme", takes: 700*time.Millisecond + t.upTo(time.Second)})
			})
		})
	}
}

func imports(recipe func(context.Context, *holdfast.Client, string, string, namedStep) error) func(*trial) workload {
	return func(t *trial) workload {
		q, imported := &queue{trial: t}, make(map[string]bool)
		var lastID atomic.Int32
		return t.requests(30*time.Second, callers{1, 5 * time.Second, 15 * time.Second}, func(ctx context.Context, c *holdfast.Client) error {
			id, parts := fmt.Sprint(lastID.Add(1)), []string(nil)
			err := awaitImport(ctx, c, id, func(id string, n int) {
				for i := range n {
					parts = append(parts, fmt.Sprint(id, "/", i))
					q.add(parts[i], t.upTo(8*time.Second))
				}
			})
			t.locked(func() {
				for _, part := range parts {
					if err == nil && !imported[part] {
						t.violateLocked(earlyOpening, id, "%s isn't imported", part)
					}
				}
			})
			return err
		}).beside(func(p *pod) {
			p.repeat(callers{3, 500 * time.Millisecond, time.Second}, func(ctx context.Context) error {
				return q.deliver(ctx, func(ctx context.Context, part string) error {
					id, _, _ := strings.Cut(part, "/")
					return recipe(ctx, p.client, id, part, func(ctx context.Context, part string) error {
						return t.send(ctx, request{subject: id, takes: 500 * time.Millisecond, end: func() { imported[part] = true }})
					})
				})
			})
		})
	}
}

func meteredCalls(recipe func(context.Context, *holdfast.Client, int64, meteredCall) error) func(*trial) workload {
	const estimate = 3000
	return func(t *trial) workload {
		api := &meteredAPI{trial: t}
		return t.requests(3*time.Minute, callers{2, time.Second, 10 * time.Second}, func(ctx context.Context, c *holdfast.Client) error {
			return recipe(ctx, c, estimate, func(ctx context.Context) (int64, time.Duration, error) {
				return api.call(ctx, estimate-int64(t.upTo(estimate/10)))
			})
		})
	}
}

func nightlyReports(recipe func(context.Context, *holdfast.Client, reportBuilder, namedStep) error) func(*trial) workload {
	return func(t *trial) workload {
		due := time.Date(2000, 1, 1, 2, 0, 0, 0, time.UTC)
		time.Sleep(time.Until(due) - 3*time.Second)
		mail := newProvider(t)
		build := func(ctx context.Context, due time.Time) (string, error) {
			return due.UTC().String(), compute(ctx, time.Second)
		}
		send := func(ctx context.Context, text string) error { return mail.call(ctx, "report", text, 8*time.Second) }
		var sentAt time.Time
		return workload{15 * time.Second, func(p *pod) {
			p.repeat(callers{1, 100 * time.Millisecond, 12 * time.Second}, func(ctx context.Context) error { return recipe(ctx, p.client, build, send) })
		}, func() bool {
			if sentAt.IsZero() && mail.hasDone(due.String()) {
				sentAt = time.Now()
			}
			return !sentAt.IsZero() && time.Since(sentAt) > time.Minute // time for a repetition
		}}
	}
}

func feedWorkers(recipe func(context.Context, *holdfast.Client, []string, follower, namedStep) error) func(*trial) workload {
	return func(t *trial) workload {
		feeds, queues, receiver := []string{"a", "b", "c", "d"}, make(map[string]*queue), newProvider(t)
		var events []string
		for _, feed := range feeds {
			q, texts := t.filledQueue(feed, 20, time.Second)
			queues[feed], events = q, append(events, texts...)
		}
		follow := func(ctx context.Context, feed string, handle namedStep) (err error) {
			for err == nil {
				if err = queues[feed].deliver(ctx, handle); err == nil {
					err = compute(ctx, 200*time.Millisecond)
				}
			}
			return err
		}
		send := func(ctx context.Context, event string) error {
			return receiver.call(ctx, event[:1], event, time.Second)
		}
		return workload{20 * time.Second, func(p *pod) {
			p.repeat(callers{1, time.Second, 10 * time.Second}, func(ctx context.Context) error { return recipe(ctx, p.client, feeds, follow, send) })
		}, func() bool {
			for _, q := range queues {
				if !q.isEmpty() {
					return false
				}
			}
			return receiver.hasDone(events...)
		}}
	}
}

// The provider accepts each refresh token once.
func tokenUsers(t *trial) workload {
	store, issuer := &tokenStore{t, make(map[string]Token)}, newProvider(t)
	refresh := func(ctx context.Context, tenant string) (Token, error) {
		old, _, err := store.Get(ctx, tenant)
		if err == nil {
			err = issuer.call(ctx, tenant, fmt.Sprint("refresh ", old.number), time.Second+t.upTo(3*time.Second))
		}
		if err != nil {
			return Token{}, err
		}
		fresh := Token{old.number + 1, time.Now().Add(2 * time.Second)}
		t.locked(func() { store.tokens[tenant] = fresh }) // only the provider hangs or refuses: a failed write would lose the token too
		return fresh, nil
	}
	return t.requests(30*time.Second, callers{2, time.Second, 4 * time.Second}, func(ctx context.Context, c *holdfast.Client) error {
		return bubble.ErrOf(ensureToken(ctx, c, "acme", store, refresh))
	})
}

func cachedPrices(recipe func(context.Context, *holdfast.Client, string, *prices, int64) error) func(*trial) workload {
	return func(t *trial) workload {
		table := &prices{t, make(map[string]int64), make(map[string]int64), make(map[int64]time.Time)}
		var lastPrice atomic.Int64
		return t.requests(time.Minute, callers{1, time.Second, time.Second}, func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(ensurePrice(ctx, c, "tea",
				func(ctx context.Context) (int64, bool, error) { return table.getCached(ctx, "tea") },
				func(ctx context.Context) (int64, error) { return table.readAndCache(ctx, "tea") }))
		}).beside(func(p *pod) {
			p.repeat(callers{1, 10 * time.Second, 200 * time.Millisecond}, func(ctx context.Context) error {
				return recipe(ctx, p.client, "tea", table, lastPrice.Add(1))
			})
		})
	}
}

// Every other charge takes 12 s, which is longer than Idempotent outlasts its caller.
func charges(recipe func(context.Context, *holdfast.Client, Order, charger) error) func(*trial) workload {
	return func(t *trial) workload {
		payments := newProvider(t)
		q, orders := t.filledQueue("order", 16, 2*time.Second)
		charge := func(ctx context.Context, o Order) ([]byte, error) {
			takes := 300 * time.Millisecond
			if t.isOneIn(2) {
				takes = 12 * time.Second
			}
			return []byte("receipt"), payments.call(ctx, o.ID, o.ID, takes)
		}
		return workload{30 * time.Second, func(p *pod) {
			p.repeat(callers{1, 400 * time.Millisecond, 4 * time.Second}, func(ctx context.Context) error {
				return q.deliver(ctx, func(ctx context.Context, id string) error { return recipe(ctx, p.client, Order{id}, charge) })
			})
		}, func() bool { return q.isEmpty() && payments.hasDone(orders...) }}
	}
}

// The queue stands for HTTP clients, which retry with the same key until they get a final response.
func orderRequests(t *trial) workload {
	payments := newProvider(t)
	q, _ := t.filledQueue("key", 30, time.Second)
	placeOrder := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, status := r.Header.Get("Idempotency-Key"), http.StatusCreated
		if payments.call(r.Context(), key, key, time.Second) != nil {
			status = http.StatusBadGateway
		}
		w.WriteHeader(status)
	})
	pass := func(next http.Handler) http.Handler { return next }
	return workload{30 * time.Second, func(p *pod) {
		mux := http.NewServeMux()
		assert.NoError(t, handleOrders(p.client, mux, func(*http.Request) string { return "ann" }, pass, pass, placeOrder))
		p.repeat(callers{2, 400 * time.Millisecond, 2 * time.Second}, func(ctx context.Context) error {
			return q.deliver(ctx, func(ctx context.Context, key string) error {
				ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
				defer cancel()
				r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/orders", nil), httptest.NewRecorder()
				r.Header.Set("Idempotency-Key", key)
				mux.ServeHTTP(w, r)
				if w.Code == http.StatusConflict || w.Code == http.StatusServiceUnavailable {
					return errRefused
				}
				return nil
			})
		})
	}, q.isEmpty}
}
