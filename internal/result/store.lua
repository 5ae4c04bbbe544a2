-- store.lua: store the result of an operation, unless another call has a result or is running.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  result   string
-- ARGV[1]  holder   the caller's holder ID; its hold may have ended
-- ARGV[2]  value
-- ARGV[3]  keep     integer > 0: the result's time to live in ms
-- ARGV[4]  marker   the caller's marker, which the value replaces, or ''; see mark.lua
--
-- Returns  1  the value is now stored
--          2  an equal value was stored already, by an earlier run of this script or by another call
--          the different result or the marker of another call, a string; it stays
--          0  there is no result, and another holder has the lock; nothing was written. With a marker, the value is stored
--             instead: that holder has stored no marker yet, so its function hasn't started
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe: a result is never replaced. A late duplicate can only store the result of a run that did finish
local lock, result, holder, value, keep, marker = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local stored = redis.call('GET', result)
if marker ~= '' and (not stored or stored == marker) then
  -- PEXPIRE needs no memory, and after one write Redis lets a script run SET even at maxmemory.
  redis.call('PEXPIRE', result, keep)
  redis.call('SET', result, value, 'PX', keep)
  return 1
elseif stored then
  local ttl = redis.call('PTTL', result)
  if ttl > 0 then
    redis.call('PEXPIRE', result, string.format('%.0f', ttl)) -- a write, so that WAIT covers the one that stored it
  end
  return stored == value and 2 or stored
end
for _, other in ipairs(redis.call('HEXISTS', lock, holder) == 1 and {} or redis.call('HKEYS', lock)) do
  if is_holder(other) and string.sub(other, 1, 5) ~= 'done.' then -- a lock in its minimum hold time belongs to nobody
    redis.call('HDEL', lock, 'holdfast:none') -- changes nothing, but raises READONLY on a demoted primary, whose data is stale
    return 0
  end
end
redis.call('SET', result, value, 'PX', keep)
return 1
