-- force_fair.lua: release a fair lock if the given holder still holds it.
--
-- KEYS[1]  lock      see lib_holder.lua
-- KEYS[2]  queue, KEYS[3] timeout, KEYS[4] alive: see lib_queue.lua
-- ARGV[1]  holder    the holder ID to remove, of any client
-- ARGV[2]  channel   the lock's channel; each waiter's is <channel>:<ticket>
-- ARGV[3]  deadline  server time in ms at which this request expires
--
-- Returns  {1, now, subscribers}  released; -1: PUBLISH was rejected
--          {0, now}               that holder no longer holds the lock; nothing was written
--          {3, now}               the deadline has passed; nothing was written
-- Writes   KEYS[1]      Publishes  '0' to the next waiter, if the lock was released; see notify_next
-- Repeat   safe: see force.lua
local lock, holder, channel = KEYS[1], ARGV[1], ARGV[2]

if tonumber(ARGV[3]) <= now then
  return { 3, now } -- deadline passed
end
if redis.call('HLEN', lock) ~= 1 or redis.call('HEXISTS', lock, holder) == 0 then
  require_primary(lock)
  return { 0, now } -- not held
end
local next = next_waiter()
redis.call('DEL', lock)
return { 1, now, notify_next(channel, next) } -- released
