-- update.lua: set a client's hold counts and leases. It never acquires the lock. If a writer is
-- left with only read holds, the lock is downgraded, and others can read.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  holder       the ID under which the client holds the lock
-- ARGV[2]  deadline     of this request, in ms of the server's clock
-- ARGV[3]  reads        the number of read holds
-- ARGV[4]  read lease   for all of them, in ms
-- ARGV[5]  writes       the number of write holds
-- ARGV[6]  write lease  for all of them, in ms
-- ARGV[7]  channel      notified of a downgrade
-- ARGV[8]  read phase   see release.lua
-- ARGV[9]  seq          the request's sequence number, larger than all earlier ones for this holder
--
-- Returns  {1, now, ttl, 0, writer}  updated, and held for ttl ms; writer is 1 if a writer waits
--          {0, now}       the holder does not hold the lock; nothing was written
--          {3, now}       the deadline has passed; nothing was written
--          {4, now}       this request, or a later one, has already run; nothing was written
-- Writes   KEYS[1], KEYS[3], the key of the client's read holds      Publishes  '1' on a downgrade
-- Repeat   safe: all values are absolute, and a later request wins. A delayed one does not undo
--          a renewal: see read_lease_for
local lock, readers = KEYS[1], KEYS[3]
local holder, deadline = ARGV[1], tonumber(ARGV[2])
local reads, writes = tonumber(ARGV[3]), tonumber(ARGV[5])

local now, holders = clock(), load_holders()
if deadline <= now then
  return { 3, now } -- deadline passed
end
local wrote = redis.call('HEXISTS', lock, holder .. ':write') == 1
local read = redis.call('HEXISTS', lock, holder) == 1 and ttl_of(key_of(lock, holder, 1)) ~= -2
if not wrote and (not read or writes > 0) then
  require_primary(lock)
  return { 0, now } -- not held
end
local seq = tonumber(ARGV[9])
if holders.latest_seq(lock, holder) >= seq then
  return { 4, now } -- superseded
end
local longest = holders.scan(lock, holder)
local read_lease = holders.read_lease_for(lock, holder, tonumber(ARGV[4]), deadline - now)
local write_lease = math.min(tonumber(ARGV[6]), deadline - now)
redis.call('HDEL', lock, '') -- a no-op write, after which Redis accepts the others even at maxmemory
store_holds(lock, holder, seq, reads, read_lease, writes, write_lease, longest)
if wrote and writes == 0 then
  start_read_phase(readers, now, tonumber(ARGV[8]))
  publish(ARGV[7], '1')
end
return { 1, now, math.max(read_lease, write_lease), 0, writes == 0 and writer_waits(KEYS[2], now) or 0 } -- updated
