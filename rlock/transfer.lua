-- transfer.lua: move a lock from one holder ID to another. Detach moves it to the ID in a handle, and
-- Resume moves it from there. A handoff moves it to the ID of the client's next caller.
--
-- KEYS[1]  lock       see lib_holder.lua
-- ARGV[1]  from       the current holder ID
-- ARGV[2]  to         the new holder ID
-- ARGV[3]  deadline   server time in ms at which this request expires
-- ARGV[4]  lease      integer > 0, milliseconds: the minimum TTL afterwards
-- ARGV[5]  first_seq  earlier holder IDs of this client match too, from this sequence number on. For a handle it
--                     is that of the first attempt to resume, and for a handoff that of the acquire that began
--                     the client's turn. 0: only from and to match
--
-- Returns  {1, now, ttl}  transferred, and held for ttl ms
--          {0, now}       no ID that matches holds the lock; nothing was written
--          {3, now}       the deadline has passed; nothing was written
--          {4, now}       superseded by a later request of this client
-- Writes   KEYS[1], whose TTL is never shortened      Publishes  nothing
-- Repeat   safe: a retry finds the lock held by to, or by an earlier attempt of the same client, and
--          reports success. Once the lock has moved on, a delayed duplicate finds a later ID or another client's
local lock, from, to, lease, first_seq = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[4]), tonumber(ARGV[5])

local now = clock()
local ttl = math.min(tonumber(ARGV[3]) - now, lease)
if ttl <= 0 then
  return { 3, now } -- deadline passed
end
local current = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1]
  or redis.call('HEXISTS', lock, from) == 1 and from -- beside an application's fields, which the release will spare
  or redis.call('HEXISTS', lock, to) == 1 and to
if not current then
  require_primary(lock)
  return { 0, now } -- not held
end
if current ~= from and current ~= to then
  local own_id = string.find(from, ':detached:0$') and to or from -- the other one is the handle's ID
  local seq = seq_of(current, client_of(own_id))
  if first_seq == 0 or not seq or seq < first_seq then
    require_primary(lock)
    return { 0, now } -- not held
  elseif seq > seq_of(own_id, client_of(own_id)) then
    return { 4, now } -- superseded
  end
end
ttl = math.max(ttl, redis.call('PTTL', lock))
if current == to then
  redis.call('HDEL', lock, 'holdfast:none') -- first, so that HSET succeeds at maxmemory
  redis.call('HSET', lock, 'holdfast:none', 0) -- a write, so that WAIT covers the earlier one
  redis.call('HDEL', lock, 'holdfast:none')
  return { 1, now, redis.call('PTTL', lock) } -- transferred
end
replace_holder(lock, current, to, 1, ttl)
return { 1, now, ttl } -- transferred
