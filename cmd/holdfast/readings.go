package main

import (
	"iter"
	"errors"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// readings are the names that an argument can mean. With --prefix app:, the argument app:x is usually the full key of
// the name x. But it can also be a name that happens to begin with the prefix, as ls prints it.
type readings struct {
	usual string
	added string // empty if there is only one reading
}

func (p *program) readingsOf(arg string) readings {
	name, isKey := strings.CutPrefix(arg, p.prefix)
	if !isKey || p.prefix == "" || name == "" {
		return readings{usual: arg}
	}
	return readings{usual: name, added: arg}
}

func (r readings) all() []string {
	if r.added == "" {
		return []string{r.usual}
	}
	return []string{r.usual, r.added}
}

// exists reports whether Redis has anything under a name.
func exists(i holdfast.Info) bool { return !isAbsent(i) || i.Token > 0 }

// inspect returns the state of the reading of arg that exists. If both exist or neither, that is the usual one.
func (p *program) inspect(s *session, arg string) (holdfast.Info, error) {
	r := p.readingsOf(arg)
	usual, err := s.client.Inspect(s.ctx, r.usual)
	if r.added == "" || err != nil && !isUnusable(err) {
		return usual, err
	}
	added, addedErr := s.client.Inspect(s.ctx, r.added)
	switch {
	case addedErr != nil && !isUnusable(addedErr):
		return usual, addedErr
	case addedErr != nil || !exists(added):
		return usual, err
	case err != nil || !exists(usual):
		return added, nil
	}
	p.warnOfAdded(added)
	return usual, nil
}

// matches lists the names that match the usual reading of a pattern, or if there are none, the added reading. hidden is as
// for locks.
func (p *program) matches(s *session, patterns readings, hidden bool) iter.Seq2[holdfast.Info, error] {
	return func(yield func(holdfast.Info, error) bool) {
		for _, pattern := range patterns.all() {
			isEmpty := true
			for info, err := range p.locks(s, pattern, hidden) {
				if isEmpty = false; !yield(info, err) {
					return
				}
			}
			if isEmpty {
				continue
			}
			// Only a pattern that is a name is checked, because another scan may take minutes.
			if pattern == patterns.usual && patterns.added != "" && !strings.ContainsAny(pattern, globCharacters) {
				if added, err := s.client.Inspect(s.ctx, patterns.added); err == nil && exists(added) {
					p.warnOfAdded(added)
				}
			}
			return
		}
	}
}

const globCharacters = `*?[\`

func (p *program) warnOfAdded(added holdfast.Info) {
	p.warnf("%q is taken for a full key; the name %[1]q exists too, and needs its full key %q without --prefix", added.Name, added.Key)
}

// isUnusable reports whether an error concerns one reading, so that the other may still work.
func isUnusable(err error) bool {
	return errors.Is(err, holdfast.ErrDenied) || errors.Is(err, holdfast.ErrInvalid)
}
