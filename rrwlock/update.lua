-- update.lua: say how a client holds the lock now. It never takes one. A writer that reads,
-- too, and writes no more, goes on reading, and others may.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  holder       by which the client is in
-- ARGV[2]  ends         when this request ends, by the server's clock in ms
-- ARGV[3]  reads        the number of read holds
-- ARGV[4]  read lease   milliseconds, for all of them
-- ARGV[5]  writes       the number of write holds, and
-- ARGV[6]  write lease  their milliseconds
-- ARGV[7]  channel      told when others may read
-- ARGV[8]  turn         how long it then is the turn of the readers that wait, milliseconds
-- ARGV[9]  number       of the request: larger than those of all before about the holder
--
-- Returns  {1, now, left}  so it is, for so many ms
--          {0, now}        the holder isn't in; nothing was written
--          {3, now}        the request had ended; nothing was written
--          {4, now}        this request, or a later one, has said it before; nothing was written
-- Writes   KEYS[1], KEYS[3], the key of the client's read holds      Publishes  '1' when the
--          writer goes on reading
-- Repeat   safe: all values are absolute, and a later request wins. A late one doesn't undo
--          a renewal: see read_lease_for
local lock, readers = KEYS[1], KEYS[3]
local holder, deadline = ARGV[1], tonumber(ARGV[2])
local reads, writes = tonumber(ARGV[3]), tonumber(ARGV[5])

local now = clock()
if deadline <= now then
  return { 3, now }
end
local wrote = redis.call('HEXISTS', lock, holder .. ':write') == 1
local read = redis.call('HEXISTS', lock, holder) == 1 and ttl_of(key_of(lock, holder, 1)) ~= -2
if not wrote and (not read or writes > 0) then
  return { 0, now }
end
local seq = tonumber(ARGV[9])
if latest_seq(lock, holder) >= seq then
  return { 4, now }
end
local longest = scan_holders(lock, holder)
local read_lease = read_lease_for(lock, holder, tonumber(ARGV[4]), deadline - now)
local write_lease = math.min(tonumber(ARGV[6]), deadline - now)
redis.call('HDEL', lock, '') -- behind a command that needs no memory, others may have some though it is full
store_holds(lock, holder, seq, reads, read_lease, writes, write_lease, longest)
if wrote and writes == 0 then
  start_read_phase(readers, now, tonumber(ARGV[8]))
  publish(ARGV[7], '1')
end
return { 1, now, math.max(read_lease, write_lease) }
