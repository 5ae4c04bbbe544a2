-- dequeue.lua: remove a waiter's ticket, and wake the callers that it was holding back.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  holder      an ID newer than all of the waiter's attempts: see acquire.lua
-- ARGV[2]  channel     notified when others can retry
-- ARGV[3]  read phase  see release.lua
-- ARGV[4]  ticket      the ticket to remove
-- ARGV[5]  current     the ID under which this client holds the lock, which is kept; '' if none
--
-- Returns  {1, now, subscribers}  removed; subscribers is -1 if Redis rejected PUBLISH
--          {0, now}               there was no such ticket
-- Writes   KEYS[2] or KEYS[3]; KEYS[1], if the waiter was granted the lock in the meantime
-- Publishes  '1' after the last waiting writer, '0' after the last reader of a read phase
-- Repeat   safe: ticket IDs are never reused, and later holders have larger sequence numbers
local lock, writers, readers, channel, ticket = KEYS[1], KEYS[2], KEYS[3], ARGV[2], ARGV[4]

local now, holders = clock(), load_holders()
local mode, longest, has_writer, dropped, _ = mode_of(lock), -2, false, nil, nil
if mode == 'read' or mode == 'write' then
  longest, has_writer, _, _, dropped = holders.scan(lock, ARGV[5], ARGV[1])
end
if dropped == 'write' then
  if longest ~= -2 and not has_writer then
    redis.call('HSET', lock, 'mode', 'read')
  end
  start_read_phase(readers, now, tonumber(ARGV[3]))
end
if dropped then
  redis.call('ZREM', writers, ticket)
  redis.call('ZREM', readers, ticket)
  return { 1, now, publish(channel, '1') } -- removed
end
if redis.call('ZREM', writers, ticket) == 1 then
  local last = writer_waits(writers, now) == 0
  return { 1, now, last and publish(channel, '1') or 0 } -- removed
end
local phase_end = read_phase_end(readers, now)
if redis.call('ZREM', readers, ticket) == 0 then
  return { 0, now } -- no such ticket
end
if phase_end > 0 and redis.call('ZCOUNT', readers, '(' .. now, '+inf') == 1 then
  redis.call('ZREM', readers, '')
  return { 1, now, publish(channel, '0') } -- removed
end
return { 1, now, 0 } -- removed
