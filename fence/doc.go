// Package fence checks fencing tokens at the protected resource. A write takes effect only if
// no newer holder of the lock has written before it.
//
// A lock with a lease can't guarantee that its holder still holds it when a write arrives: the process
// may have been paused, or the packet delayed. Fencing tokens close that gap. holdfast.Client.FencedLock
// gives each holder a larger token than the one before. The resource stores the largest token that it
// has seen, and rejects smaller ones. [Table] does this for rows in an SQL database, and [Values] for
// strings in Redis.
//
//	hold, err := client.FencedLock("account:42").Lock(ctx)
//	if err != nil {
//		return err
//	}
//	defer hold.Unlock(ctx)
//	err = accounts.Update(hold.Context(), db, hold.Token(), 42, fence.Set("balance", balance))
//	if errors.Is(err, fence.ErrStale) { … } // a newer holder has written the row
//
// # The rule
//
// A write succeeds if its token is at least the largest token seen. Its token then becomes the largest.
// Because an equal token passes, a holder can write any number of times, and can retry a write whose
// reply was lost (but see [Expr]). Writes with the same token are not ordered: a holder's delayed write
// can overwrite its own later write.
//
// A token protects a resource only after the resource has seen it. If a new holder reads and then
// writes, a delayed write of the old holder can land in between. To prevent that, call Claim before
// reading.
//
// # Requirements
//
// All tokens for one row or value must come from the same FencedLock. Holds of other kinds of locks
// have token 0, which every write rejects with holdfast.ErrInvalid. So has the hold of a multi
// lock. Write each row with the token of its own member, which holdfast.HoldOf finds.
//
// Tokens must never decrease. After Redis has lost data, call FencedLock.RaiseToken with the largest
// token that the resource has seen, before the lock is used again. In SQL, that is SELECT max(…) of the
// fence column. This is unnecessary if every client of the lock uses holdfast.WithClockTokens.
//
// # Failover
//
// A failover loses writes that the replica had not received. If it loses the latest acquisition,
// the next holder gets the same token. There are three defenses:
//
//   - holdfast.WithReplicas makes an acquisition wait for replicas.
//   - holdfast.WithClockTokens derives tokens from the server's clock.
//   - [Table.By] and [Values.By] store the holder with the token, and reject the same token from
//     another holder. The rejected holder should raise the token and acquire the lock again.
//
// By helps only if a single acquisition was lost. If several were lost, as is likely for a busy lock, an
// old holder may have a larger token than the new holder. Only WithClockTokens, or WithReplicas with all
// replicas, protects against that.
//
// Don't combine By with Detach. A hold from Client.Resume keeps its token under a new owner,
// which looks the same as a token that was issued twice.
package fence
