-- force_fair.lua: open a fair lock for a holder that was seen there.
--
-- KEYS[1]  lock     see lib_holder.lua
-- KEYS[2]  queue, timeout, alive: see lib_queue.lua
-- ARGV[1]  holder   who has it, of whichever client
-- ARGV[2]  channel  of the lock; each waiter's is <channel>:<holder>
-- ARGV[3]  ends     when this request ends, by the server's clock in ms
--
-- Returns  {1, now, listeners}  opened; -1: the notification was refused
--          {0, now}             this holder doesn't have it any more; the lock was left alone
--          {3, now}             the request had ended; nothing was written
-- Writes   KEYS[1]      Publishes  '0' to who is next, if it was held
-- Repeat   safe: see force.lua
local lock, holder, channel = KEYS[1], ARGV[1], ARGV[2]

if tonumber(ARGV[3]) <= now then
  return { 3, now }
end
if redis.call('HLEN', lock) ~= 1 or redis.call('HEXISTS', lock, holder) == 0 then
  return { 0, now }
end
local next = next_up()
redis.call('DEL', lock)
return { 1, now, tell_next(channel, next) }
