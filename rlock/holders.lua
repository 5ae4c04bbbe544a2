-- holders.lua: return the holder of a lock.
--
-- KEYS[1]  lock  see lib_holder.lua
-- ARGV     none
--
-- Returns  {1, now, holder}  holder is absent if the lock is free
--          {5, now}          the key is a hash, but not a lock
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
if redis.call('HLEN', KEYS[1]) > 1 then
  return { 5, clock() } -- another kind of hash
end
return { 1, clock(), redis.call('HKEYS', KEYS[1])[1] } -- the holders
