-- proclaim.lua: announce the start of a term, or a value of its leader.
--
-- KEYS[1]  lock      hash: the leader's holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  changes   list: holder, token, step and value of each recent change, newest last.
--                    It outlasts the term, because a leader may proclaim nothing for a long time
-- ARGV[1]  deadline  of this request, in ms by the server's clock
-- ARGV[2]  holder    holder ID of the leader
-- ARGV[3]  token     token of the term
-- ARGV[4]  step      integer > 0 that increases within a term
-- ARGV[5]  value
-- ARGV[6]  channel   notified of the change
-- ARGV[7]  keep      milliseconds for which KEYS[2] outlives the lock; see token_ttl.lua in rlock. 0: forever
--
-- Returns  {1, now}  the change is recorded, or a later step already was
--          {0, now}  the holder is not the leader; nothing was written
--          {3, now}  the deadline has passed; nothing was written
-- Writes   KEYS[2]      Publishes  '' on the channel
-- Repeat   safe: a step is recorded once, and never after a later one
local lock, changes, holder, token, step = KEYS[1], KEYS[2], ARGV[2], ARGV[3], ARGV[4]

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
if tonumber(ARGV[1]) <= now then
  return { 3, now }
end
if redis.call('HEXISTS', lock, holder) == 0 then
  redis.call('HDEL', lock, holder) -- changes nothing, but raises READONLY on a demoted primary, whose data is stale
  return { 0, now }
end
local last = redis.call('LRANGE', changes, -4, -1)
if last[1] == holder and tonumber(last[3]) >= tonumber(step) then
  return { 1, now }
end
redis.call('RPUSH', changes, holder, token, step, ARGV[5])
redis.call('LTRIM', changes, -4 * 50, -1)
if ARGV[7] ~= '0' then
  redis.call('PEXPIRE', changes, string.format('%.0f', math.max(redis.call('PTTL', lock), 0) + ARGV[7]))
elseif redis.call('PTTL', changes) >= 0 then
  -- An earlier leader set an expiry, which this one doesn't extend. A century needs no permission for PERSIST.
  redis.call('PEXPIRE', changes, '3153600000000')
end
redis.pcall('PUBLISH', ARGV[6], '') -- watchers poll if the ACL user may not publish
return { 1, now }
