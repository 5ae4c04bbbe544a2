-- release.lua: give back all that a client has of the lock.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  holder   by which it is in
-- ARGV[2]  channel  told when others may get in
-- ARGV[3]  turn     how long it is the turn of the readers that wait, after a writer,
--                   milliseconds
-- ARGV[4]  stays    until then it stays taken, though nobody has it, by the server's clock in
--                   ms; 0: it doesn't
--
-- Returns  {1, now, listeners}  released; -1: the notification was refused
--          {0, now}             the holder isn't in, or its time was over: nothing of it is
--                               left now
-- Writes   KEYS[1], KEYS[3], the key of the client's read holds
-- Publishes  '1' after a writer, '0' when the last reader goes; also if it stays taken: who
--          waits learns for how long yet
-- Repeat   safe: no holder comes back
local lock, readers, holder, channel = KEYS[1], KEYS[3], ARGV[1], ARGV[2]

local now = clock()
local mode = mode_of(lock)
if mode == 'free' or mode == 'foreign' then
  return { 0, now }
end
local read = redis.call('DEL', key_of(lock, holder, 1)) == 1
local had_field = redis.call('HDEL', lock, holder) == 1
local wrote = redis.call('HDEL', lock, holder .. ':write') == 1
if not had_field and not wrote then
  return { 0, now }
end
local longest, _, foreign = scan_holders(lock, holder)
local listeners = 0
if longest ~= -2 or foreign then
  if mode == 'write' and wrote then
    redis.call('HSET', lock, 'mode', 'read')
  end
  if longest > 0 and longest < forever then
    redis.call('PEXPIRE', lock, longest)
  end
elseif mode == 'read' or wrote then
  redis.call('DEL', lock)
  if mode == 'read' then
    listeners = publish(channel, '0')
  end
end
local reserved_for = tonumber(ARGV[4]) - now
if reserved_for > 0 then -- no client takes this holder for its own
  local as_writer = wrote and 1 or 0
  store_holds(lock, 'done.' .. holder, 0, 1 - as_writer, reserved_for, as_writer, reserved_for, longest)
end
if wrote then
  start_read_phase(readers, now, tonumber(ARGV[3]) + math.max(reserved_for, 0))
  listeners = publish(channel, '1')
end
return { (wrote or read) and 1 or 0, now, listeners }
