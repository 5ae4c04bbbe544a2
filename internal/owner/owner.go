// Package owner carries the identity under which a context acquires. Nothing
// here looks at goroutines: a context is an owner, wherever it travels.
package owner

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// maxID bounds a chosen id, which ends up in a hash field of every lock.
const maxID = 1024

// Token is an explicit owner: whoever has a context with it is that owner, as a thread is.
type Token struct {
	id     string
	hidden bool // see MintHidden
}

// process is random per process, so that ids of two processes differ even
// where both chose the same client id.
var (
	process = func() string {
		var b [6]byte
		_, _ = rand.Read(b[:]) // crypto/rand never fails: it aborts the program instead
		return hex.EncodeToString(b[:])
	}()
	minted atomic.Uint64
)

// Mint makes an owner that nobody else has.
func Mint() *Token { return &Token{id: process + "-" + strconv.FormatUint(minted.Add(1), 32)} }

// MintHidden makes an owner for this module's own use: no context of the user's has it.
func MintHidden() *Token { return &Token{id: Mint().id, hidden: true} }

// Hidden reports whether MintHidden made it.
func (t *Token) Hidden() bool { return t.hidden }

// Chosen makes an owner with the caller's id. It is checked at the first call
// that uses it.
func Chosen(id string) *Token { return &Token{id: id} }

// ID is the owner's id as the caller knows it.
func (t *Token) ID() string { return t.id }

// Same reports whether two tokens are one owner: an id that was learned from one context may
// be chosen for another.
func (t *Token) Same(o *Token) bool { return t.id == o.id }

// Check refuses ids that can't be told apart from other things in Redis. To have no owner is fine.
func (t *Token) Check() error {
	switch {
	case t == nil:
	case t.id == "":
		return errs.Invalid("owner id is empty: give WithOwnerID a non-empty id, or use WithOwner")
	case strings.HasSuffix(t.id, ":write"):
		return errs.Invalid("owner id %s ends in \":write\", which marks the writer of a read-write lock: choose another id", errs.Quote(t.id))
	case len(t.id) > maxID:
		return errs.Invalid("owner id %s is longer than %d bytes: choose a shorter one", errs.Quote(t.id), maxID)
	}
	return nil
}

// From returns the context's explicit owner, or nil.
func From(ctx context.Context) *Token { return At(ctx).Owner }

// ErrNone is the error of a call whose context comes from nowhere.
var ErrNone = fmt.Errorf("%w: pass Hold.Context(), or a context made by holdfast.WithOwner that was also given to Lock", errs.ErrNoOwner)
