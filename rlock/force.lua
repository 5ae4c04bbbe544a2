-- force.lua: release a lock if the given holder still holds it.
--
-- KEYS[1]  lock      see lib_holder.lua
-- ARGV[1]  holder    the holder ID to remove, of any client
-- ARGV[2]  channel   where to publish the release; '': don't publish
-- ARGV[3]  deadline  server time in ms at which this request expires
--
-- Returns  {1, now, subscribers}  released; -1: PUBLISH was rejected
--          {0, now}               that holder no longer holds the lock; nothing was written
--          {3, now}               the deadline has passed; nothing was written
-- Writes   KEYS[1]      Publishes  '0' if the lock was released
-- Repeat   safe if the next holder has a different ID. Some handoffs keep the ID, and Redisson reuses its IDs;
--          the deadline limits how long a duplicate could remove such a holder
local lock, holder, channel = KEYS[1], ARGV[1], ARGV[2]

local now = clock()
if tonumber(ARGV[3]) <= now then
  return { 3, now } -- deadline passed
end
if redis.call('HLEN', lock) ~= 1 or redis.call('HDEL', lock, holder) == 0 then
  require_primary(lock)
  return { 0, now } -- not held
end
return { 1, now, publish(channel) } -- released
