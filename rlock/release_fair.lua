-- release_fair.lua: give a fair lock back, and tell the next in its queue.
--
-- KEYS[1]  lock     see lib_holder.lua
-- KEYS[2]  queue, timeout, alive: see lib_queue.lua
-- ARGV[1]  holder   who has it
-- ARGV[2]  channel  of the lock; each waiter's is <channel>:<holder>
-- ARGV[3]  stays    see release.lua
--
-- Returns  {1, now, listeners}  released; -1: the notification was refused
--          {0, now}             the holder doesn't have it; the lock was left alone
-- Writes   KEYS[1]      Publishes  '0' to who is next
-- Repeat   safe: no holder comes back
local lock, holder, channel = KEYS[1], ARGV[1], ARGV[2]

if redis.call('HLEN', lock) ~= 1 or redis.call('HEXISTS', lock, holder) == 0 then
  return { 0, now }
end
local next, left = next_up(), tonumber(ARGV[3]) - now
if left > 0 then -- no client takes this holder for its own
  pass_on(lock, holder, 'done.' .. holder, 1, left)
else
  redis.call('DEL', lock)
end
return { 1, now, tell_next(channel, next) }
