-- mark.lua: store a marker in place of the result, if there is no result and the caller holds the lock.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  result   string
-- ARGV[1]  holder   the caller's holder ID
-- ARGV[2]  marker   a value that no other call stores
-- ARGV[3]  keep     integer > 0: the marker's time to live in ms
--
-- Returns  1  the marker is stored
--          the result of another call, a string; it stays
--          0  there is no result, and the caller doesn't hold the lock; nothing was written
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe: nothing is replaced. A late duplicate can bring back a removed marker only until the lock is
--          released, so the caller removes the marker again after that
local lock, result, holder, marker, keep = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3]

local value = redis.call('GET', result)
if value then
  local ttl = redis.call('PTTL', result)
  if ttl > 0 then
    redis.call('PEXPIRE', result, string.format('%.0f', ttl)) -- a write, so that WAIT covers the one that stored the value
  end
  return value == marker and 1 or value
end
if redis.call('HEXISTS', lock, holder) == 0 then
  redis.call('HDEL', lock, holder) -- changes nothing, but raises READONLY on a demoted primary, whose data is stale
  return 0
end
redis.call('SET', result, marker, 'PX', keep)
return 1
