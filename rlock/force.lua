-- force.lua: open a lock for a holder that was seen there.
--
-- KEYS[1]  lock     see lib_holder.lua
-- ARGV[1]  holder   who has it, of whichever client
-- ARGV[2]  channel  told that the lock is free; '': nobody is
-- ARGV[3]  ends     when this request ends, by the server's clock in ms
--
-- Returns  {1, now, listeners}  opened; -1: the notification was refused
--          {0, now}             this holder doesn't have it any more; the lock was left alone
--          {3, now}             the request had ended; nothing was written
-- Writes   KEYS[1]      Publishes  '0' if it was held
-- Repeat   safe: the next holder has another name. One of Redisson's may come back, but not
--          before the request's end
local lock, holder, channel = KEYS[1], ARGV[1], ARGV[2]

local now = clock()
if tonumber(ARGV[3]) <= now then
  return { 3, now }
end
if redis.call('HLEN', lock) ~= 1 or redis.call('HDEL', lock, holder) == 0 then
  return { 0, now }
end
return { 1, now, tell(channel) }
