-- string_primary.lua: reject a write to another library's lock on a server that isn't the primary. Its string may be
-- stale, so it must not reply "busy" or "not held". With WithStringLocks this file starts the scripts that write.
--
-- KEYS[1]  lock  see string_holder.lua
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   nothing: the probe fails on a string; see require_primary in lib_holder.lua      Publishes  nothing
-- Repeat   safe: it changes nothing
if redis.call('TYPE', KEYS[1]).ok == 'string' then
  local probe = redis.pcall('HDEL', KEYS[1], 'holdfast:none')
  if string.find(probe.err, 'READONLY') or string.find(probe.err, 'cluster is down') then
    redis.call('HDEL', KEYS[1], 'holdfast:none')
  end
end
