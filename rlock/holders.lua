-- holders.lua: say who holds a lock.
--
-- KEYS[1]  lock  see lib_holder.lua
-- ARGV     none
--
-- Returns  {1, now, holder}  this one; nil: nobody
--          {5, now}          the key is a hash, but no lock
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only looks
if redis.call('HLEN', KEYS[1]) > 1 then
  return { 5, clock() }
end
return { 1, clock(), redis.call('HKEYS', KEYS[1])[1] }
