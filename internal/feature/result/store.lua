-- store.lua: store the result of an operation, unless another call has stored something. The caller needn't hold the lock.
--
-- Another holder is no obstacle: it may be a grant that a pause keeps from counting, and its call reads the result before it runs.
--
-- KEYS[1]  lock     not used
-- KEYS[2]  result   string
-- ARGV[1]  value
-- ARGV[2]  keep     integer > 0: the result's time to live in ms
-- ARGV[3]  marker   the caller's marker, which the value replaces, or ''; see mark.lua
--
-- Returns  1  the value is now stored
--          2  an equal value was stored already, by an earlier run of this script or by another call
--          the different result or the marker of another call, a string; it stays
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe: a result is never replaced. A late duplicate can only store the result of a run that did finish
local result, value, keep, marker = KEYS[2], ARGV[1], ARGV[2], ARGV[3]

local stored = redis.call('GET', result)
if stored and (marker == '' or stored ~= marker) then
  local ttl = redis.call('PTTL', result)
  if ttl > 0 then
    redis.call('PEXPIRE', result, string.format('%.0f', ttl)) -- a write, so that WAIT covers the one that stored it
  end
  return stored == value and 2 or stored
end
redis.call('PEXPIRE', result, keep) -- it needs no memory, and after one write Redis lets a script run SET even at maxmemory
redis.call('SET', result, value, 'PX', keep)
return 1
