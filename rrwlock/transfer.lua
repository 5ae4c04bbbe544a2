-- transfer.lua: move a holder's only hold to another holder ID: to a handle's, or back from it.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  from         the current holder ID
-- ARGV[2]  to           the new holder ID
-- ARGV[3]  deadline     of this request, in ms of the server's clock
-- ARGV[4]  reads        the number of read holds of to afterwards
-- ARGV[5]  read lease   for all of them, in ms
-- ARGV[6]  writes       the number of write holds of to afterwards
-- ARGV[7]  write lease  for all of them, in ms
-- ARGV[8]  first seq    the sequence number of the first attempt to resume the handle. The client's
--                       IDs with smaller numbers are other holds. 0: there are no earlier attempts
--
-- Returns  {1, now, ttl}  transferred, and held for ttl ms
--          {0, now}       from does not hold the lock; nothing was written
--          {3, now}       the deadline has passed; nothing was written
--          {4, now}       a later request of this client has already run
-- Writes   KEYS[1], the keys of read holds; no TTL is shortened      Publishes  nothing
-- Repeat   safe: a duplicate finds the hold under to, or under an earlier attempt of the same
--          client, and reports success
local lock, from, to, deadline = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[3])
local reads, writes, first_seq = tonumber(ARGV[4]), tonumber(ARGV[6]), tonumber(ARGV[8])

local now, holders = clock(), load_holders()
if deadline <= now then
  return { 3, now } -- deadline passed
end
-- holds reports whether a holder has the lock in the mode that is being transferred.
local function holds(holder)
  if writes > 0 then
    return redis.call('HEXISTS', lock, holder .. ':write') == 1
  end
  return redis.call('HEXISTS', lock, holder) == 1 and ttl_of(key_of(lock, holder, 1)) ~= -2
end

local found = holds(from) and from or holds(to) and to
if not found and first_seq > 0 then
  local own = string.find(from, ':detached:0$') and to or from -- the other ID is the handle's
  local client, all = holders.client_of(own), redis.call('HGETALL', lock)
  for i = 1, #all, 2 do
    local holder = string.sub(all[i], -6) == ':write' and string.sub(all[i], 1, -7) or all[i]
    if (holders.seq_of(holder, client) or -1) >= first_seq and holds(holder) then
      found = holder
    end
  end
  if found and reads <= 1 and holders.seq_of(found, client) > holders.seq_of(own, client) then
    return { 4, now } -- superseded
  end
end
if not found or found ~= from and reads > 1 then
  require_primary(lock)
  return { 0, now } -- not held
end
-- The hold keeps at least its remaining TTL.
local ttl = reads > 0 and ttl_of(key_of(lock, found, 1)) or ttl_of(lock)
if found ~= to then
  if reads > 0 then -- to may already be a reader, with a lease newer than this request
    ttl = math.max(ttl, ttl_of(key_of(lock, to, 1)))
  end
  redis.call('HDEL', lock, found, found .. ':write')
  redis.call('DEL', key_of(lock, found, 1))
end
local longest = holders.scan(lock, to)
local read_lease = math.max(ttl, math.min(tonumber(ARGV[5]), deadline - now))
local write_lease = math.max(ttl, math.min(tonumber(ARGV[7]), deadline - now))
store_holds(lock, to, math.max(holders.latest_seq(lock, to), holders.seq_of(to, holders.client_of(to))), reads, read_lease, writes, write_lease, longest)
return { 1, now, math.max(read_lease, write_lease) } -- transferred
