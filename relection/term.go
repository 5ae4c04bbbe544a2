package relection

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Term is one period of leadership.
type Term struct{ *term }

type term struct {
	election   *Election
	hold       hold.Impl
	announcing sync.WaitGroup // the announcement of the term's start
	values     atomic.Int64   // number of calls of Proclaim
}

// Token returns the fencing token of the term. It is larger than the tokens of all earlier terms, also after Redis has
// lost data. It has 16 digits; see rlock.FencedLock.
func (t Term) Token() int64 { return t.hold.Token() }

// maxValue limits the size of a value in bytes, because watchers read up to 50 of them at once.
const maxValue = 4096

// Proclaim publishes a value, such as the leader's address, which others read as Leader.Value. The value lasts until
// the next Proclaim or the end of the term.
//
// Errors:
//
//   - ErrNotHeld and ErrLost if the term has ended.
//   - ErrInvalid if the value exceeds 4096 bytes.
//   - ErrUncertain if Redis didn't reply. The value may have been published, or may still be published until the
//     command timeout has passed.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error.
func (t Term) Proclaim(ctx context.Context, value string) error {
	if len(value) > maxValue {
		return errs.Invalid("proclaim a value of %d bytes for %s: choose at most %d", len(value), errs.Quote(t.election.Name()), maxValue)
	}
	return t.proclaim(ctx, 1+t.values.Add(1), strings.Clone(value)) // step 1 announces the term's start
}

func (t *term) proclaim(ctx context.Context, step int64, value string) error {
	e := t.election
	recorded, err := e.lock.Mutate(ctx, "proclaim a value for", func(key string, deadline int64) script.Call {
		return script.NewCall(proclaimScript, []string{key, e.changesKey()},
			deadline, t.hold.Owner(), t.hold.Token(), step, value, e.changesKey(), e.svc.TokenTTL.Milliseconds())
	})
	if err == nil && !recorded {
		e.lock.MarkLost([]string{t.hold.Owner()}, "was no longer held at Proclaim")
		return &errs.NotHeldError{Name: e.Name(), Reason: errs.Lost}
	}
	return err
}
