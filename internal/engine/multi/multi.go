package rlock

// sortAndDedupe removes duplicate members, and sorts the rest into the order in which every process
// acquires them.
func sortAndDedupe(members []member) ([]member, error) {
	type redisKey struct {
		server, key string
		db          int
	}
	var unique []member
	uses := make(map[redisKey]int)
	clients := make(map[redisKey]string)
	seen := make(map[memberID]bool)
	for _, m := range members {
		key := redisKey{m.site.Server, m.site.Key, m.site.DB}
		if client, ok := clients[key]; ok && client != m.site.Client {
			return nil, errs.Invalid("lock %s was passed twice, from two clients of the same server: "+
				"the second would wait for the first forever; use one client", errs.Quote(m.lock.Name()))
		}
		clients[key] = m.site.Client
		if id, ok := m.id(); !ok || !seen[id] {
			seen[id] = true
			uses[key]++
			unique = append(unique, m)
		}
	}
	for i, m := range unique {
		unique[i].isBatched = m.core() != nil && uses[redisKey{m.site.Server, m.site.Key, m.site.DB}] == 1
	}
	slices.SortStableFunc(unique, func(a, b member) int {
		return cmp.Or(strings.Compare(a.lock.Name(), b.lock.Name()), strings.Compare(a.site.Server, b.site.Server),
			strings.Compare(b.site.Kind, a.site.Kind)) // write before read: a writer can also read
	})
	for i := range unique {
		unique[i].index = i
	}
	return unique, nil
}

// acquire runs rounds until one acquires all members.
//
// A call blocks only for a short time while it holds a member, so multi locks can't deadlock. If a member stays busy, the
// call releases the others. The next round waits for the busy member, keeps it, and tries the others. That never succeeds if
// two members always have waiters of their own, so later rounds alternate with patient ones.
//
// Two calls could keep taking each other's members. To break such a livelock, a call that fails again after waiting backs
// off for a random, growing time. All calls also use the same order, so among calls that start together, the one that gets
// the first member makes progress.
func (l *MultiLock) acquire(c compositeCall) (*Hold, error) {
	ctx := c.ctx
	history := &multiHistory{start: time.Now()}
	l.releaseExpired(ctx)
	plan := roundPlan{awaitsLead: l.beginsByWaiting(&c)}
	expiredRounds := 0
	var delay time.Duration
	endReport := func() {}
	defer func() { endReport() }()
	for {
		r := &multiRound{roundPlan: plan, call: c, members: l.members, history: history, holds: make([]*Hold, len(l.members))}
		failed, err := r.run()
		if err == nil {
			g := &compositeHold{composite: &l.composite, members: r.holds, parentCtx: ctx, newContext: r.last.innerContext, fixedLease: c.opts.LeaseSet}
			return l.register(g, c.opts), nil
		}
		if c.opts.LeaseSet && errors.Is(err, errs.ErrLost) {
			expiredRounds++
			if failed == nil {
				err = fmt.Errorf("%w; the lease of %v expired, or a key disappeared, before all members were acquired; "+
					"all were released; use a longer Lease", err, c.opts.Lease)
			}
		}
		if undoErr := r.undo(r.holds); undoErr != nil { // members may still be held, so the caller must know
			return nil, errors.Join(l.wrapError(ctx, failed, err), undoErr)
		}
		retryable := errors.Is(err, errs.ErrLost) || errors.Is(err, errs.ErrNotAcquired) || script.Temporary(err)
		if !retryable || ctx.Err() != nil || !c.waits || c.deadlinePassed() || expiredRounds == maxExpiredRounds {
			return nil, l.wrapError(ctx, failed, err)
		}
		endReport()
		endReport = r.reportRetry(cmp.Or(failed, &l.members[0]), err)
		hasWaited := r.isPatient && errors.Is(err, errs.ErrNotAcquired)
		if history.rounds > 0 && !hasWaited {
			delay = r.backoff().After(delay)
			c.backOff(delay)
		}
		history.rounds++
		plan = history.planAfter(failed)
	}
}

// beginsByWaiting reports whether the first round waits for the first member. Calls queue there, where they take turns with
// other clients; a single attempt would go out of turn. But a wait gives up on an unresponsive server sooner than an attempt
// does, so a call begins with an attempt unless the server is known to be fast enough.
func (l *MultiLock) beginsByWaiting(c *compositeCall) bool {
	first := l.members[0]
	if !c.waits || first.core() == nil {
		return false
	}
	trip := first.roundTrip()
	isFastEnough := trip > 0 && c.opts.Wait >= trip
	return c.deadline.IsZero() || isFastEnough
}

// wrapError turns the error of a round into that of the call. failed is as for multiRound.run.
func (l *MultiLock) wrapError(ctx context.Context, failed *member, err error) error {
	if ctx.Err() != nil {
		return l.errCanceled(ctx, "lock", err)
	}
	if errors.Is(err, errs.ErrNotAcquired) && failed != nil {
		return l.errBusy(failed.lock.Name(), err)
	}
	return fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.name), err)
}

// errBusy returns the error of a call that found a member busy. err is that of the member.
func (l *MultiLock) errBusy(member string, err error) error {
	busy, ok := errors.AsType[*errs.NotAcquiredError](err)
	if !ok { // from a custom Locker
		return fmt.Errorf("%w: %w", &errs.NotAcquiredError{Name: l.name, Remaining: -1, Member: member}, err)
	}
	busy = errs.Renamed(*busy, l.name)
	busy.Member = cmp.Or(busy.Member, member)
	if len(l.members) == 1 {
		return busy
	}
	return fmt.Errorf("%w (busy member: %s)", busy, errs.Quote(member))
}
