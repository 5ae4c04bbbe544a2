package rlock

// ResumeMulti resumes the detached hold of a MultiLock by calling resume for each member.
func (f Factory) ResumeMulti(ctx context.Context, handle string, resume resumeFunc, opts ...Option) (*Hold, error) {
	parsed, err := hold.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	name := string(parsed.Name)
	o, err := hold.ParseOptions(opts)
	if err != nil {
		return nil, err
	}
	f.Services.Setup.CheckOptions(&o)
	opts = o.ForMember()
	handle = strings.Clone(handle) // the undo outlives the call
	unlockHandle, err := f.Services.LockHandle(ctx, "resume", name, handle)
	if err != nil {
		return nil, err
	}
	l := &composite{name: name, need: len(parsed.Members), resume: resume}
	g := &compositeHold{composite: l, parentCtx: ctx, fixedLease: o.LeaseSet}
	var last *Hold
	var lost error
	for _, memberHandle := range parsed.Members {
		h, err := resume(nestedContext(ctx, last), memberHandle, opts...)
		switch {
		case err == nil:
			g.members = append(g.members, h)
			last = h
		case errors.Is(err, errs.ErrNotHeld):
			lost = err // resume the other members only to release them
		default:
			undo := func() {
				defer unlockHandle()
				var err error
				if lost == nil {
					err = g.RestoreHandle(handle)
				} else {
					err = errors.Join(releaseAll(context.Background(), g.members)...)
				}
				if err != nil {
					f.Services.Log.Warn("holdfast: resume failed and could not be undone; the handle is no longer valid",
						"name", name, "cause", err)
				}
			}
			if !f.Services.Tasks.Go(undo) {
				undo()
			}
			return nil, errors.Join(err, lost)
		}
	}
	defer unlockHandle()
	if lost != nil {
		releaseErr := errors.Join(releaseAll(ctx, g.members)...)
		return nil, errors.Join(fmt.Errorf("holdfast: resume %s: %w", errs.Quote(name), lost), releaseErr)
	}
	g.newContext = last.innerContext
	return l.register(g, o), nil
}
