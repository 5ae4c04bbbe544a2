-- dequeue.lua: remove tickets of one client from the queue of a fair lock. Also release the lock if it has
-- been granted to one of their waiters in the meantime.
--
-- KEYS[1]  lock     see lib_holder.lua
-- KEYS[2]  queue, KEYS[3] timeout, KEYS[4] alive: see lib_queue.lua
-- ARGV[1]  holder   a holder ID later than all that the waiters have sent; see acquire_fair.lua
-- ARGV[2]  channel  the lock's channel; each waiter's is <channel>:<ticket>
-- ARGV[3]  current  the holder ID under which this client holds the lock, which is kept; '': none
-- ARGV[4…] tickets  a list; see lib_tickets.lua
--
-- Returns  {1, now, subscribers}  removed; -1: PUBLISH was rejected
--          {0, now}               the waiters had neither a ticket nor the lock
-- Writes   KEYS[1] if one of the waiters holds it; KEYS[2], KEYS[3], KEYS[4] and shared, where later tickets move up
-- Publishes  '0' to the next waiter, if one of these held the lock or was first in the queue of a free lock; see notify_next
-- Repeat   safe: a duplicate finds no ticket, and later holder IDs have larger sequence numbers
local lock, holder, channel, current, tickets = KEYS[1], ARGV[1], ARGV[2], ARGV[3], read_tickets(4)
local client = client_of(holder)

local stored = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1]
local seq = stored and stored ~= current and seq_of(stored, client)
local granted = false
for _, t in ipairs(tickets) do
  granted = granted or seq and seq > seq_of(t.id, client) and seq <= seq_of(holder, client)
end
local old_head = redis.call('LINDEX', queue, 0)
if not remove_tickets(tickets) and not granted then
  return { 0, now } -- no such ticket
end
if granted then
  redis.call('DEL', lock)
elseif stored or redis.call('LINDEX', queue, 0) == old_head then
  return { 1, now, 0 } -- removed
end
return { 1, now, notify_next(channel, next_waiter()) } -- removed
