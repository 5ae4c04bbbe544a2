-- replace.lua: replace the caller's marker with its result, or remove the marker. The caller needn't hold the lock.
--
-- KEYS[1]  lock     not used
-- KEYS[2]  result   string
-- ARGV[1]  marker   see mark.lua
-- ARGV[2]  value    the result
-- ARGV[3]  keep     integer: the result's time to live in ms, or 0 to remove the marker
--
-- Returns  1  the result is stored, or the marker is removed
--          2  there is no marker to remove; nothing was written, so WAIT would show nothing
--          0  the marker was lost, and another call has stored something; that stays
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe: only the caller's own marker is replaced or removed
local result, marker, value, keep = KEYS[2], ARGV[1], ARGV[2], ARGV[3]

local stored = redis.call('GET', result)
if keep == '0' and stored ~= marker then
  if not stored then
    redis.call('PEXPIRE', result, 0) -- changes nothing, but raises READONLY on a demoted primary, whose data is stale
  end
  return 2
elseif stored and stored ~= marker and stored ~= value then
  return 0
end
-- With 0, PEXPIRE deletes, and needs no further permission. It needs no memory either, and after one write Redis lets a
-- script run SET even at maxmemory.
redis.call('PEXPIRE', result, keep)
if keep ~= '0' then
  redis.call('SET', result, value, 'PX', keep)
end
return 1
