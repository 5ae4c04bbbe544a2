-- acquire.lua: take a lock that is free, or that this client has already. It stands alone, as release.lua
-- does: nearly every command is one of the two, and Redis would define shared functions anew for each.
--
-- KEYS[1]  lock    hash: holder -> number of holds; absent = free
-- ARGV[1]  holder  who is to have it: <client id>:<owner id>:<number>. The number grows with every
--                  take of a client
-- ARGV[2]  ends    when this request ends, by the server's clock in ms
-- ARGV[3]  lease   integer > 0, milliseconds
-- ARGV[4]  count   the number of holds that there are then
--
-- Returns  now             taken: for the lease from then, or until the request ends if that is earlier
--          {2, now, left, holder}  somebody else has it, for so many ms; -1: without expiry
--          {3, now}        the request had ended; nothing was written
--          {4, now}        a later request of this client was there before
--          {5, now}        the key is a hash, but no lock; nothing was written
-- Writes   KEYS[1]      Publishes  nothing
-- Repeat   safe: the same number writes the same, an earlier one nothing. A copy that
--          comes late takes the lock until the request's end at most, and the client's next
--          command about this name speaks for it, too
local lock, holder, ends, lease, count = KEYS[1], ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if ends - now < tonumber(lease) then
  lease = ends - now
  if lease <= 0 then
    return { 3, now }
  end
end
local holders = redis.call('HLEN', lock)
if holders > 1 then
  return { 5, now }
elseif holders == 1 then
  local present, left = redis.call('HKEYS', lock)[1], redis.call('PTTL', lock)
  local client, mine = string.match(holder, '^([^:]*):.*:(%d+)$')
  local its_client, number = string.match(present, '^([^:]*):.*:(%d+)$')
  if its_client ~= client then
    return { 2, now, left, present }
  elseif tonumber(number) > tonumber(mine) then
    return { 4, now }
  elseif number == mine then
    lease = math.max(tonumber(lease), left)
  end
  if present ~= holder then -- in this order: see pass_on in lib_holder.lua
    redis.call('PEXPIRE', lock, lease)
    redis.call('HSET', lock, holder, count)
    redis.call('HDEL', lock, present)
  end
end
redis.call('HSET', lock, holder, count)
redis.call('PEXPIRE', lock, lease)
return now
