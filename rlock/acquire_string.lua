-- acquire_string.lua: wait for the lock of another library. With WithStringLocks it precedes acquire.lua, in place of
-- string_holder.lua, because a waiter must keep its place in the queue of clients.
--
-- KEYS[1]  lock  see string_holder.lua
-- ARGV     those of acquire.lua
--
-- Returns  {7, now, ttl, '', status}  the key is such a string; status is as in acquire.lua. Otherwise acquire.lua runs
-- Writes   the queue      Publishes  see queue.lua
-- Repeat   see queue.lua
local string_ttl = redis.call('TYPE', KEYS[1]).ok == 'string' and redis.call('PTTL', KEYS[1]) or -1
if string_ttl >= 0 then
  local time = redis.call('TIME')
  local now = time[1] * 1000 + math.floor(time[2] / 1000)
  local queue = open_queue(5, true, now)
  return { 7, now, string_ttl, '', queue and (queue:settle(0, nil, 0, 1)) } -- held by another library; this client waits
end
