-- string_holder.lua: recognize the lock of another library. With WithStringLocks it precedes every script of a
-- plain lock except acquire.lua and renew.lua.
--
-- KEYS[1]  lock  a string with a TTL is the lock of redsync, or of SET NX
-- ARGV     those of the script that follows
--
-- Returns  {7, now}  the key is such a string. Otherwise the script that follows runs
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
if redis.call('TYPE', KEYS[1]).ok == 'string' and redis.call('PTTL', KEYS[1]) >= 0 then
  local time = redis.call('TIME')
  return { 7, time[1] * 1000 + math.floor(time[2] / 1000) } -- held by another library
end
