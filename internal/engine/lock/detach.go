package lock

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Detach implements hold.Impl. The handle's holder ID names no real client, so no client's commands touch it.
func (h *Hold) Detach() (handle string, err error) {
	if limit := h.grant.maxHold(); limit.IsSet() {
		return "", limit.ErrDetach(h.Name())
	}
	holderID := uuid.NewString() + ":detached:0"
	reservedUntil, err := h.transferTo(&transfer{toHolderID: holderID, isNewHandle: true})
	if err != nil {
		return "", err
	}
	return hold.Handle{
		Kind:          h.grant.kind.ID,
		Name:          []byte(h.Name()),
		HolderID:      holderID,
		Token:         h.grant.token,
		ReservedUntil: int64(reservedUntil),
	}.String(), nil
}

// RestoreHandle implements hold.Impl.
func (h *Hold) RestoreHandle(handle string) error {
	parsed, err := hold.ParseHandle(handle)
	if err != nil {
		return err
	}
	_, err = h.transferTo(&transfer{toHolderID: parsed.HolderID})
	return err
}

// CheckDetach implements hold.Impl.
func (h *Hold) CheckDetach() error {
	e := h.grant.entry
	e.lock()
	defer e.unlock()
	now := time.Now()
	e.expireLocked(now)
	if limit := h.grant.maxHold(); limit.IsSet() {
		return limit.ErrDetach(e.name)
	}
	return e.checkDetachLocked(now, h.grant)
}

// transferTo moves the hold to the holder ID of t, and returns the end of its minimum hold time.
func (h *Hold) transferTo(t *transfer) (serverMillis, error) {
	g := h.grant
	e := g.entry
	e.lock()
	now := time.Now()
	e.expireLocked(now)
	if err := e.checkDetachLocked(now, g); err != nil {
		e.unlock()
		return 0, err
	}
	reservedUntil := e.reservedUntilLocked(now)
	e.beginDetachLocked(g, t)
	e.unlock()

	err := e.waitForDetach(t)
	if err == nil || errors.Is(err, errs.ErrUncertain) {
		g.tracker.Released(context.Background(), err)
	}
	return reservedUntil, err
}

// waitForDetach blocks until Redis replies to a detach. After the command timeout it ends the hold, and
// returns ErrUncertain.
func (e *entry) waitForDetach(t *transfer) error {
	const op = "detach"
	for end := time.Now().Add(e.svc.CommandTimeout); time.Now().Before(end); {
		select {
		case err := <-t.done:
			return e.wrapError(op, err)
		case <-e.svc.Tasks.Done():
			return e.svc.CanceledError(context.Background(), op, e.name, nil)
		case <-time.After(time.Until(end)):
			e.lock()
			end = e.postponeLocked(end)
			e.unlock()
		}
	}
	e.lock()
	defer e.unlock()
	if e.transfer != t { // the reply came at the last moment
		return e.wrapError(op, <-t.done)
	}
	e.abortDetachLocked(time.Now())
	return e.errUnconfirmedLocked(op, nil)
}
