// Package owner tracks, through contexts, which holds a call may re-enter or unlock. Goroutines play no part.
//
// Every context has a [Scope]. A call may re-enter a hold in two cases: its context derives from that hold's
// context, or it carries the same explicit [Owner] as the call that acquired the hold. Sharing an ordinary
// context is not enough: two calls with the same one exclude each other.
package owner

import (
	"crypto/rand"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// maxID is the maximum length of a caller's owner ID, which becomes part of a hash field in Redis.
const maxID = 1024

// Owner is an explicit owner. All calls whose contexts carry it share its holds, as calls on one Java thread do.
type Owner struct {
	id        string
	internal  bool // see NewInternal
	detached  bool // see NewDetached
	ofMembers bool // see NewForMembers
}

// process is random, so that the owner IDs of two processes differ even if they use the same client ID.
var (
	process = strings.ToLower(rand.Text()[:10])
	lastID  atomic.Uint64
)

// New returns an owner with a unique ID.
func New() *Owner { return &Owner{id: process + "-" + strconv.FormatUint(lastID.Add(1), 32)} }

// NewInternal returns a unique owner for this module's own use. No context of the user's carries it.
func NewInternal() *Owner { return &Owner{id: New().id, internal: true} }

// NewDetached is like NewInternal, for a goroutine that may outlive the call that started it. It can re-enter the holds
// around that call, but they don't wait for it.
func NewDetached() *Owner { return &Owner{id: New().id, internal: true, detached: true} }

// NewForMembers is like NewInternal, for the members of a quorum whose caller has no owner. Their scope stays within that of the
// caller, so that its Unlock finds them.
func NewForMembers() *Owner { return &Owner{id: New().id, internal: true, ofMembers: true} }

// IsDetached reports whether NewDetached created the owner. o may be nil.
func (o *Owner) IsDetached() bool { return o != nil && o.detached }

// IsInternal reports whether NewInternal created the owner.
func (o *Owner) IsInternal() bool { return o.internal }

// Named returns an owner with a copy of the caller's ID. The first call that uses the owner validates the ID.
func Named(id string) *Owner { return &Owner{id: strings.Clone(id)} }

// ID returns the owner's ID.
func (o *Owner) ID() string { return o.id }

// Same reports whether two owners have the same ID. Pointers aren't compared, because a caller can read an ID
// from one context and set it on another. A nil owner is the same as no other, including nil.
func (o *Owner) Same(other *Owner) bool { return o != nil && other != nil && o.id == other.id }

// Check returns ErrInvalid for an ID that is empty, too long or ambiguous in Redis. A nil owner is valid.
func (o *Owner) Check() error {
	switch {
	case o == nil:
	case o.id == "":
		return errs.Invalid("owner id is empty: give WithOwnerID a non-empty id, or use WithOwner")
	case strings.HasSuffix(o.id, ":write"):
		return errs.Invalid("owner id %s ends in \":write\", which marks the writer of a read-write lock: choose another id",
			errs.Quote(o.id))
	case len(o.id) > maxID:
		return errs.Invalid("owner id %s is longer than %d bytes: choose a shorter one", errs.Quote(o.id), maxID)
	}
	return nil
}
