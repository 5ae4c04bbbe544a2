-- force.lua: open a lock for holders that were seen there.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  ends     when this request ends, by the server's clock in ms
-- ARGV[2]  channel  told that others may get in
-- ARGV[3]  turn     how long it then is the turn of the readers that wait, after a writer,
--                   milliseconds
-- ARGV[4]  fields   of the hash: who was seen, and all that follow
--
-- Returns  {1, now, listeners}  opened; -1: the notification was refused
--          {0, now}             none of them is in any more; the lock was left alone
--          {3, now}             the request had ended; nothing was written
--          {5, now}             the key is a hash, but no read-write lock; nothing was written
-- Writes   KEYS[1], KEYS[3], the keys of their read holds      Publishes  as release.lua
-- Repeat   safe: the next holders have other names. One of Redisson's may come back, but not
--          before the request's end
local lock, readers, channel = KEYS[1], KEYS[3], ARGV[2]

local now = clock()
if tonumber(ARGV[1]) <= now then
  return { 3, now }
end
local mode = mode_of(lock)
if mode == 'foreign' then
  return { 5, now }
end
local _, _, foreign = scan_holders(lock, '')
if foreign then
  return { 5, now }
end
local released = false
for i = 4, #ARGV do
  local n = tonumber(redis.call('HGET', lock, ARGV[i]) or 0) or 0
  if redis.call('HDEL', lock, ARGV[i]) == 1 then
    released = true
    for j = math.max(1, n - 9999), n do
      redis.call('DEL', key_of(lock, ARGV[i], j))
    end
    redis.call('DEL', key_of(lock, ARGV[i], 1))
  end
end
if not released then
  return { 0, now }
end
local longest, has_writer = scan_holders(lock, '')
if longest == -2 and not has_writer then
  redis.call('DEL', lock)
end
if mode == 'write' then
  start_read_phase(readers, now, tonumber(ARGV[3]))
end
return { 1, now, publish(channel, mode == 'write' and '1' or '0') }
