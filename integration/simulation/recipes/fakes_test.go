package recipes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// A subject is what a recipe protects, such as an account. A call that has hung excuses only the violations of its own subject.

var (
	errExited  = errors.New("the process has exited")
	errRefused = errors.New("429 Too Many Requests")
)

const (
	commitTime = 20 * time.Millisecond
	// hangTime is when a call that hangs ends in its service. Its caller never gets the reply.
	hangTime   = 40 * time.Second
	retryAfter = 5 * time.Second
)

// await blocks like a driver, which returns when its context ends, although its service goes on.
func await(ctx context.Context, reply <-chan time.Time) error {
	select {
	case <-reply:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-podOf(ctx).exited:
		return errExited
	}
}

// compute is work without an effect.
func compute(ctx context.Context, d time.Duration) error { return await(ctx, time.After(d)) }

// request is a call to a service.
type request struct {
	subject string
	takes   time.Duration
	// begin and end run under the trial's mutex, also if the caller has left. Either may be nil.
	begin, end func()
}

// send sends a request, unless ctx has ended, and waits for the reply. A request that is refused has no effect.
func (t *trial) send(ctx context.Context, r request) error {
	if task.IsClosed(podOf(ctx).exited) {
		return errExited
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	var isTroubled bool
	t.locked(func() {
		if isTroubled = t.troubles > 0; isTroubled {
			t.troubles--
		}
	})
	if isTroubled && t.disturbance != serviceHangs {
		return errors.Join(compute(ctx, r.takes), errRefused)
	}
	t.locked(func() {
		if isTroubled {
			t.hungAt[r.subject], r.takes = time.Now(), hangTime
		}
		if r.begin != nil {
			r.begin()
		}
	})
	reply := make(chan time.Time, 1)
	t.running.Go(func() {
		time.Sleep(r.takes)
		if r.end != nil {
			t.locked(r.end)
		}
		if !isTroubled {
			reply <- time.Now()
		}
	})
	return await(ctx, reply)
}

// read reads from the database.
func (t *trial) read(ctx context.Context, f func()) error {
	t.locked(f)
	return compute(ctx, commitTime/4)
}

// write sends a write to the database, which commits it a little later.
func (t *trial) write(ctx context.Context, subject string, commit func()) error {
	return t.send(ctx, request{subject: subject, takes: commitTime, end: commit})
}

// bank is a table of accounts. Each deposit is of 1.
type bank struct {
	*trial
	balances map[string]int64
}

func (b *bank) Balance(ctx context.Context, id string) (balance int64, err error) {
	err = b.read(ctx, func() { balance = b.balances[id] })
	return balance, err
}

func (b *bank) SetBalance(ctx context.Context, id string, balance int64) error {
	return b.send(ctx, request{subject: id, takes: commitTime, begin: func() {
		if callerOf(ctx).ctx.Err() != nil {
			b.violateLocked(unwantedWrite, id, "its retry deposits again")
		}
	}, end: func() {
		if balance != b.balances[id]+1 {
			b.violateLocked(lostUpdate, id, "%d overwrites %d", balance, b.balances[id])
		}
		b.balances[id] = balance
	}})
}

// prices is a table with a cache. Each price is set only once.
type prices struct {
	*trial
	stored, cached map[string]int64
	replacedAt     map[int64]time.Time
}

func (p *prices) Set(ctx context.Context, id string, price int64) error {
	return p.write(ctx, id, func() { p.replacedAt[p.stored[id]], p.stored[id] = time.Now(), price })
}

func (p *prices) DeleteCached(ctx context.Context, id string) error {
	return p.write(ctx, id, func() { delete(p.cached, id) })
}

func (p *prices) getCached(ctx context.Context, id string) (price int64, isFound bool, err error) {
	err = p.read(ctx, func() {
		price, isFound = p.cached[id]
		if at, isReplaced := p.replacedAt[price]; isFound && isReplaced && time.Since(at) > time.Second {
			p.violateLocked(staleEntry, id, "it was replaced %v ago", time.Since(at))
		}
	})
	return price, isFound, err
}

func (p *prices) readAndCache(ctx context.Context, id string) (price int64, err error) {
	if err := errors.Join(p.read(ctx, func() { price = p.stored[id] }), compute(ctx, 500*time.Millisecond)); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return price, p.write(ctx, id, func() { p.cached[id] = price })
}

// Token is an access token, and the refresh token that came with it.
type Token struct {
	number  int
	expires time.Time
}

// tokenStore is a table of tokens.
type tokenStore struct {
	*trial
	tokens map[string]Token
}

func (s *tokenStore) Get(ctx context.Context, tenant string) (token Token, isValid bool, err error) {
	err = s.read(ctx, func() { token = s.tokens[tenant] })
	return token, time.Now().Before(token.expires), err
}

// provider is an outside service. Each effect should happen once, and each subject should have one call at a time.
type provider struct {
	*trial
	effects map[string]int
	calls   map[string]int // in progress, by subject
}

func newProvider(t *trial) *provider {
	return &provider{trial: t, effects: make(map[string]int), calls: make(map[string]int)}
}

// call has its effect at once, and replies later.
func (p *provider) call(ctx context.Context, subject, effect string, takes time.Duration) error {
	return p.send(ctx, request{subject: subject, takes: takes, begin: func() {
		if p.effects[effect]++; p.effects[effect] > 1 {
			p.violateLocked(repeatedEffect, subject, "%s has happened %d times", effect, p.effects[effect])
		}
		if p.calls[subject]++; p.calls[subject] > 1 {
			p.violateLocked(overlap, subject, "%s begins during another call", effect)
		}
	}, end: func() { p.calls[subject]-- }})
}

func (p *provider) hasDone(effects ...string) (hasDone bool) {
	p.locked(func() { hasDone = !slices.ContainsFunc(effects, func(e string) bool { return p.effects[e] == 0 }) })
	return hasDone
}

// meteredAPI is a provider that allows 60 requests and 60,000 tokens in any minute.
type meteredAPI struct {
	*trial
	served    []servedCall // in the last minute
	refusedAt time.Time
	crossings int // calls that have arrived just after a refusal
}

type servedCall struct {
	at     time.Time
	tokens int64
}

func (a *meteredAPI) call(ctx context.Context, tokens int64) (used int64, wait time.Duration, err error) {
	if a.disturbance == callersLeave && a.isOneIn(15) {
		a.locked(func() { a.troubles = 1 })
	}
	err = a.send(ctx, request{takes: 1500 * time.Millisecond, begin: func() { a.countLocked(tokens) }})
	switch {
	case errors.Is(err, errRefused) && ctx.Err() == nil:
		a.locked(func() { a.refusedAt = time.Now() })
		if a.disturbance == callersLeave { // at the worst moment
			callerOf(ctx).leave()
		}
		return 0, retryAfter, nil
	case err != nil:
		return 0, 0, err
	}
	return tokens, 0, nil
}

func (a *meteredAPI) countLocked(tokens int64) {
	// A call may cross the pause by chance, as the comment of Pause says, but not at refusal after refusal.
	const crossingTime, maxCrossings = 50 * time.Millisecond, 2
	if since := time.Since(a.refusedAt); since < retryAfter {
		if a.crossings++; since > crossingTime || a.crossings > maxCrossings {
			a.violateLocked(earlyRetry, "", "%v after a refusal", since)
		}
	}
	a.served = append(a.served, servedCall{time.Now(), tokens})
	a.served = slices.DeleteFunc(a.served, func(c servedCall) bool { return time.Since(c.at) >= time.Minute })
	var total int64
	for _, c := range a.served {
		total += c.tokens
	}
	if len(a.served) > 60 || total > 60_000 {
		a.violateLocked(overLimit, "", "%d requests and %d tokens in a minute", len(a.served), total)
	}
}

// redeliveryTime is how soon a queue delivers a message again that isn't acknowledged, even while it is being handled.
const redeliveryTime = 3 * time.Second

// queue delivers each message at least once. It loses every fourth acknowledgment.
type queue struct {
	*trial
	messages []*message
}

type message struct {
	text      string
	visibleAt time.Time
}

func (q *queue) add(text string, delay time.Duration) {
	q.locked(func() { q.messages = append(q.messages, &message{text, time.Now().Add(delay)}) })
}

func (q *queue) isEmpty() (isEmpty bool) {
	q.locked(func() { isEmpty = len(q.messages) == 0 })
	return isEmpty
}

// deliver passes a message to handle, if one is due, and acknowledges it after nil.
func (q *queue) deliver(ctx context.Context, handle namedStep) error {
	var next *message
	err := q.read(ctx, func() {
		if i := slices.IndexFunc(q.messages, func(m *message) bool { return !m.visibleAt.After(time.Now()) }); i >= 0 {
			next = q.messages[i]
			next.visibleAt = time.Now().Add(redeliveryTime)
		}
	})
	if err != nil || next == nil {
		return err
	}
	if err := errors.Join(handle(ctx, next.text), ctx.Err()); err != nil || q.isOneIn(4) {
		return err
	}
	q.locked(func() { q.messages = slices.DeleteFunc(q.messages, func(m *message) bool { return m == next }) })
	return nil
}
