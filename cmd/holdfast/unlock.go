package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

type unlockCmd struct {
	Force bool   `required:"" help:"Confirm that the lock is to be taken from its holder. Only a holder can release a lock normally."`
	JSON  bool   `name:"json" help:"Print one JSON object with the fields opened and before (the state just before the release)."`
	Name  string `arg:"" type:"name" help:"Name of the lock."`
}

// Help returns the text that kong prints below the summary.
func (unlockCmd) Help() string {
	return `Releases the lock NAME, whatever its kind and whoever holds it, wakes its waiters, and prints the holders that it saw just before. On a busy name the lock may have passed on meanwhile, so the command can remove a later holder than it prints, or none. It does not ask for confirmation. If the service uses WithPrefix, pass --prefix or the full key.

Make sure that the holder is dead first. A live holder notices only within a third of its client's lease, and until then runs concurrently with the next holder.

If your ACL permissions allow releasing the lock but not inspecting it, the holders are not printed, and a fair lock's waiters notice the release only by polling.

Exit codes: 0 if the lock was released; 1 if nothing was released, because the lock was free or its holder changed meanwhile; 64 for a usage error, or if NAME is not a lock (nothing is changed); 69 if Redis did not reply; 77 if ` + deniedHelp + `.

Example:

  holdfast inspect app:order:42         # check that the holder is dead
  holdfast unlock --force app:order:42`
}

// Run implements the command.
func (c *unlockCmd) Run(p *program) error {
	return p.withClient(func(s *session) error {
		before, err := p.inspect(s, c.Name)
		if errors.Is(err, holdfast.ErrDenied) {
			return c.unlockAnyKind(s, p)
		}
		if err != nil {
			return err
		}
		if exists(before) {
			c.Name = before.Name
		}
		if !before.IsLock() && before.Kind != holdfast.KindFree {
			return usage("%q is not a lock (%s); nothing was changed", c.Name, summary(before))
		}
		opened := false
		if before.HolderCount > 0 {
			opened, err = locker(s.client, before).ForceUnlock(s.ctx)
			if err != nil {
				return err
			}
		}
		if c.JSON {
			err = writeJSON(p.stdout, unlocked{opened, &before})
		} else if opened {
			_, err = fmt.Fprintf(p.stdout, "released %q\n", c.Name)
			for _, h := range before.Holders {
				if h.Done {
					fmt.Fprintf(p.stdout, "removed reservation: %s had already released the lock\n", escape(h.Owner))
					continue
				}
				fmt.Fprintf(p.stdout, "removed holder: %s, %s, id %s\n", h, formatTTL(h.TTL, true), escape(h.Owner))
			}
			fmt.Fprintln(p.stdout, "note: this is who held the lock just before the release; on a busy name the lock may have passed on, so a later holder may have been removed")
		}
		return c.result(opened, before.HolderCount > 0, err)
	})
}

// unlocked is the JSON output of unlock. Before is null if the user may not inspect the lock.
type unlocked struct {
	Opened bool           `json:"opened"`
	Before *holdfast.Info `json:"before"`
}

// unlockAnyKind releases the lock for a user who may not inspect it, by trying each reading and kind in turn.
// The ACL permissions for one kind of lock are then enough to release it.
func (c *unlockCmd) unlockAnyKind(s *session, p *program) error {
	r := p.readingsOf(c.Name)
	opened, err := forceAnyKind(s, r.usual)
	if opened {
		c.Name = r.usual
	} else if r.added != "" && (err == nil || isUnusable(err)) {
		if addedOpened, addedErr := forceAnyKind(s, r.added); addedOpened || addedErr != nil && !isUnusable(addedErr) {
			c.Name, opened, err = r.added, addedOpened, addedErr
		}
	}
	switch {
	case err != nil:
		return err
	case c.JSON:
		return c.result(opened, false, writeJSON(p.stdout, unlocked{Opened: opened}))
	case opened:
		_, err := fmt.Fprintf(p.stdout, "released %q\nremoved holder: unknown, no permission to inspect the lock\n", c.Name)
		return err
	}
	return c.result(false, slices.ContainsFunc(r.all(), func(name string) bool {
		isLocked, _ := s.client.Lock(name).IsLocked(s.ctx) // it only chooses the message
		return isLocked
	}), nil)
}

// forceAnyKind tries each kind of lock on a name. It returns an error unless Redis has answered for one of them.
func forceAnyKind(s *session, name string) (bool, error) {
	rw := s.client.RWLock(name)
	replied := false
	var denied, invalid error
	for _, l := range []rlock.Locker{s.client.Lock(name), rw.Write(), rw.Read()} {
		switch opened, err := l.ForceUnlock(s.ctx); {
		case opened:
			return true, nil
		case err == nil:
			replied = true
		case errors.Is(err, holdfast.ErrDenied): // the user may have the permissions for another kind
			denied = cmp.Or(denied, err)
		case errors.Is(err, holdfast.ErrInvalid): // the lock is of another kind
			invalid = cmp.Or(invalid, err)
		default:
			return false, err
		}
	}
	if replied {
		return false, nil
	}
	return false, cmp.Or(denied, invalid)
}

// result returns the command's result after Redis has replied. wasHeld means that the lock was seen with a holder, and
// err is the error from writing the output.
func (c *unlockCmd) result(opened, wasHeld bool, err error) error {
	switch {
	case err != nil:
		return err
	case opened:
		return nil
	case c.JSON:
		return exitError{code: exitFailed}
	case wasHeld:
		return exitError{exitFailed, fmt.Errorf("the holder of %q changed or left meanwhile, so nothing was released; inspect it again", c.Name)}
	}
	return exitError{exitFailed, fmt.Errorf("%q is free; nothing to release", c.Name)}
}

// locker returns the Locker for the kind of lock that i describes.
func locker(c *holdfast.Client, i holdfast.Info) rlock.Locker {
	switch {
	case i.Kind == holdfast.KindFairLock:
		return c.FairLock(i.Name)
	case i.Kind == holdfast.KindRWLock && i.Mode == "write":
		return c.RWLock(i.Name).Write()
	case i.Kind == holdfast.KindRWLock:
		return c.RWLock(i.Name).Read()
	}
	return c.Lock(i.Name)
}
