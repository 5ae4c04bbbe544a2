-- transfer.lua: pass the only hold of one holder to another: to one that only a handle names, or
-- back from there.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  from         who has it
-- ARGV[2]  to           who is to have it
-- ARGV[3]  ends         when this request ends, by the server's clock in ms
-- ARGV[4]  reads        the number of read holds that to then has, and
-- ARGV[5]  read lease   their milliseconds
-- ARGV[6]  writes       the number of write holds, and
-- ARGV[7]  write lease  their milliseconds
-- ARGV[8]  first        the number of the first try to get it from a handle: what that client
--                       has with a smaller one is another hold. 0: from is in, and nobody else
--
-- Returns  {1, now, left}  passed on, for so many ms
--          {0, now}        from isn't in; nothing was written
--          {3, now}        the request had ended; nothing was written
--          {4, now}        a later request of this client was there before
-- Writes   KEYS[1], the keys of read holds: their life is not shortened      Publishes  nothing
-- Repeat   safe: a further copy finds that to is in, or an earlier try of the same client, and
--          says so
local lock, from, to, deadline = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[3])
local reads, writes, first_seq = tonumber(ARGV[4]), tonumber(ARGV[6]), tonumber(ARGV[8])

local now = clock()
if deadline <= now then
  return { 3, now }
end
-- has reports whether a holder has the lock in the mode that is passed on.
local function holds(holder)
  if writes > 0 then
    return redis.call('HEXISTS', lock, holder .. ':write') == 1
  end
  return redis.call('HEXISTS', lock, holder) == 1 and ttl_of(key_of(lock, holder, 1)) ~= -2
end

local found = holds(from) and from or holds(to) and to
if not found and first_seq > 0 then
  local own = string.find(from, ':detached:0$') and to or from -- the other one is a handle's
  local client, all = client_of(own), redis.call('HGETALL', lock)
  for i = 1, #all, 2 do
    local holder = string.sub(all[i], -6) == ':write' and string.sub(all[i], 1, -7) or all[i]
    if (seq_of(holder, client) or -1) >= first_seq and holds(holder) then
      found = holder
    end
  end
  if found and reads <= 1 and seq_of(found, client) > seq_of(own, client) then
    return { 4, now }
  end
end
if not found or found ~= from and reads > 1 then
  return { 0, now }
end
-- What is passed on lasts for as long as it would have.
local ttl = reads > 0 and ttl_of(key_of(lock, found, 1)) or ttl_of(lock)
if found ~= to then
  if reads > 0 then -- to may read already, with a lease that is newer than this request
    ttl = math.max(ttl, ttl_of(key_of(lock, to, 1)))
  end
  redis.call('HDEL', lock, found, found .. ':write')
  redis.call('DEL', key_of(lock, found, 1))
end
local longest = scan_holders(lock, to)
local read_lease = math.max(ttl, math.min(tonumber(ARGV[5]), deadline - now))
local write_lease = math.max(ttl, math.min(tonumber(ARGV[7]), deadline - now))
store_holds(lock, to, math.max(latest_seq(lock, to), seq_of(to, client_of(to))), reads, read_lease, writes, write_lease, longest)
return { 1, now, math.max(read_lease, write_lease) }
