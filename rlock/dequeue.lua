-- dequeue.lua: remove a ticket from the queue of a fair lock. Also release the lock if it has been granted
-- to that waiter in the meantime.
--
-- KEYS[1]  lock            see lib_holder.lua
-- KEYS[2]  queue, KEYS[3] timeout, KEYS[4] alive: see lib_queue.lua
-- ARGV[1]  holder          a holder ID later than all that the waiter has sent; see acquire_fair.lua
-- ARGV[2]  channel         the lock's channel; each waiter's is <channel>:<ticket>
-- ARGV[3]  ticket_timeout  milliseconds that the ticket added to the queue
-- ARGV[4]  ticket          the waiter's ID in the queue
-- ARGV[5]  current         the holder ID under which this client holds the lock, which is kept; '': none
--
-- Returns  {1, now, subscribers}  removed; -1: PUBLISH was rejected
--          {0, now}               the waiter had neither a ticket nor the lock
-- Writes   KEYS[1] if the waiter holds it; KEYS[2], KEYS[3], KEYS[4], where later tickets move up by
--          ticket_timeout
-- Publishes  '0' to the next waiter, if this one held the lock or was first in the queue of a free lock
-- Repeat   safe: a duplicate finds no ticket, and later holder IDs have larger sequence numbers
local lock, channel, ticket_timeout, ticket, current = KEYS[1], ARGV[2], tonumber(ARGV[3]), ARGV[4], ARGV[5]
local client = client_of(ticket)

local stored = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1]
local seq = stored and stored ~= current and seq_of(stored, client)
local granted = seq and seq > seq_of(ticket, client) and seq <= seq_of(ARGV[1], client)
local expiry = redis.call('ZSCORE', timeout, ticket)
local first = redis.call('LINDEX', queue, 0) == ticket
local next = (granted or first and not stored) and next_waiter(ticket) or nil
if granted then
  redis.call('DEL', lock)
end
local removed = redis.call('LREM', queue, 1, ticket)
if not expiry and removed == 0 and not granted then
  return { 0, now }
end
redis.call('ZREM', timeout, ticket)
redis.call('ZREM', alive, ticket)
if expiry then
  shift(redis.call('ZRANGEBYSCORE', timeout, expiry, '+inf', 'WITHSCORES'), -ticket_timeout)
end
return { 1, now, notify_next(channel, next) }
