// Package fence checks fencing tokens at the protected resource, so that a holder that was paused can't overwrite the
// data of the next. holdfast.Client.FencedLock gives each holder a larger token than the one before. [Table] rejects
// smaller tokens for rows in an SQL database, and [Values] for strings in Redis.
//
//	err := accounts.Update(hold.Context(), db, hold.Token(), 42, fence.Set("balance", balance))
//	if errors.Is(err, fence.ErrStale) { … } // a newer holder has written the row
//
// A write succeeds if its token is at least the largest that the resource has seen. So a holder can write again, and
// retry a write whose reply was lost (but see [Expr]). Writes with the same token are not ordered.
//
// # Requirements
//
//   - Call Claim before you read what you will write. Otherwise a delayed write of the old holder can land in between.
//   - All tokens for one row or value come from the same FencedLock. Other holds have the token 0, which is
//     holdfast.ErrInvalid. Under a multi lock, get each member's token from holdfast.HoldOf.
//   - A token has 16 digits, so its column needs 64 bits.
//   - Tokens never decrease. They come from the server's clock, so that holds even if Redis loses data. But if Redisson
//     shares the lock, call FencedLock.RaiseToken after a loss, with the largest token that the resource has seen.
//
// Redisson can also be issued the same token twice in a failover. [Table.By] and [Values.By] reject the same token from
// another holder. Don't combine By with Detach: a resumed hold keeps its token under a new owner.
package fence
