-- unmark.lua: remove the caller's marker. The caller needn't hold the lock.
--
-- KEYS[1]  lock     not used
-- KEYS[2]  result   string
-- ARGV[1]  marker   see mark.lua
--
-- Returns  1  the marker is removed
--          2  there is no marker to remove; nothing was written, so WAIT would show nothing
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe: only the caller's own marker is removed
local result, marker = KEYS[2], ARGV[1]

local stored = redis.call('GET', result)
if stored and stored ~= marker then
  return 2
end
-- PEXPIRE deletes, and needs no further permission. Without a key it changes nothing, but raises READONLY on a demoted primary,
-- whose data is stale.
redis.call('PEXPIRE', result, '0')
return stored and 1 or 2
