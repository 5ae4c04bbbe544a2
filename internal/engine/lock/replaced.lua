-- replaced.lua: end a script whose caller has lost its lock to a key of another type, such as another library's lock.
--
-- KEYS[1]  lock    hash: holder ID -> 1; see lib_holder.lua in rlock
-- ARGV[1]  holder  the caller's holder ID, or '' if it doesn't hold the lock
--
-- Returns  0  there is a holder ID, and the key isn't a hash. Otherwise the script that follows runs
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it changes nothing
local lookup = ARGV[1] ~= '' and redis.pcall('HEXISTS', KEYS[1], ARGV[1])
if type(lookup) == 'table' and string.find(lookup.err, 'WRONGTYPE') then
  if not string.find(redis.pcall('HDEL', KEYS[1], ARGV[1]).err, 'WRONGTYPE') then
    redis.call('HDEL', KEYS[1], ARGV[1]) -- raises READONLY on a demoted primary, whose data is stale
  end
  return 0
end
