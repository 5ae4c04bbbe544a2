-- take.lua: take a lock that is free, or that this client has already.
--
-- KEYS[1]  lock    see holder.lua
-- ARGV[1]  holder  who is to have it
-- ARGV[2]  ends    when this request ends, by the server's clock in ms
-- ARGV[3]  lease   integer > 0, milliseconds
-- ARGV[4]  count   the number of holds that there are then
--
-- Returns  now             taken: for the lease from then, or until the request ends if that is earlier
--          {2, now, left, holder}  somebody else has it, for so many ms; -1: without expiry
--          {3, now}        the request had ended; nothing was written
--          {4, now}        a later request of this client was there before
--          {5, now}        the key is a hash, but no lock; nothing was written
-- Writes   KEYS[1]      Publishes  nothing
-- Repeat   safe: the same number writes the same, an earlier one nothing. A copy that
--          comes late takes the lock until the request's end at most, and the client's next
--          command about this name speaks for it, too
local lock, holder, lease, count = KEYS[1], ARGV[1], ARGV[3], ARGV[4]

local now = clock()
local left, refusal = ask(lock, holder, tonumber(ARGV[2]), tonumber(lease), now)
if not left then
  return refusal
end
redis.call('HSET', lock, holder, count)
redis.call('PEXPIRE', lock, left == tonumber(lease) and lease or left) -- Redis is slow to make text of a number
return now
