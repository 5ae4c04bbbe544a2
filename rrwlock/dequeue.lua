-- dequeue.lua: somebody waits no more. Those who let it in first needn't any longer.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  holder   later than all that the waiter asked for: see acquire.lua
-- ARGV[2]  channel  told when others may try now
-- ARGV[3]  turn     see release.lua
-- ARGV[4]  place    by which it waited
-- ARGV[5]  present  the client's own holder that is in, and stays; '': none
--
-- Returns  {1, now, listeners}  it left; -1: the notification was refused
--          {0, now}             it didn't wait
-- Writes   KEYS[2] or KEYS[3]; KEYS[1], if it was granted meanwhile
-- Publishes  '1' when the last writer left, '0' when the last of the readers whose turn it is
--          did
-- Repeat   safe: no place comes back, and later holders have larger numbers
local lock, writers, readers, channel, ticket = KEYS[1], KEYS[2], KEYS[3], ARGV[2], ARGV[4]

local now = clock()
local mode, longest, has_writer, dropped, _ = mode_of(lock), -2, false, nil, nil
if mode == 'read' or mode == 'write' then
  longest, has_writer, _, _, dropped = scan_holders(lock, ARGV[5], ARGV[1])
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
  return { 1, now, publish(channel, '1') }
end
if redis.call('ZREM', writers, ticket) == 1 then
  local last = redis.call('ZCOUNT', writers, '(' .. now, '+inf') == 0
  return { 1, now, last and publish(channel, '1') or 0 }
end
local phase_end = read_phase_end(readers, now)
if redis.call('ZREM', readers, ticket) == 0 then
  return { 0, now }
end
if phase_end > 0 and redis.call('ZCOUNT', readers, '(' .. now, '+inf') == 1 then
  redis.call('ZREM', readers, '')
  return { 1, now, publish(channel, '0') }
end
return { 1, now, 0 }
