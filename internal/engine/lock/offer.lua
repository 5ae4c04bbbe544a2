-- offer.lua: offer a free lock to the queue of clients, possibly after removing the caller's ticket.
--
-- KEYS[1]      lock  of any kind; absent if it is free
-- ARGV[1 and 2]      see queue.lua
--
-- Returns  the status of queue.lua
-- Writes   the queue      Publishes  see queue.lua
-- Repeat   see queue.lua
local queue = open_queue(1)
return queue and queue:settle(redis.call('PTTL', KEYS[1]) == -2 and 1 or 0) or '' -- offer the lock if it is free
