-- renew.lua: renew the leases of held locks.
--
-- KEYS[i]    lock    hash: holder ID -> number of holds
-- ARGV[1]    lease   milliseconds; 0 only checks, and writes nothing
-- ARGV[i+1]  holder  the holder ID that should hold KEYS[i]
--
-- Returns  for each lock  1  held, and unless it only checks, for at least lease ms from now
--                         0  not held by that holder; nothing was written
-- Writes   the expiry of KEYS[i], which is never shortened      Publishes  nothing
-- Repeat   safe: it is idempotent. A delayed duplicate can only add one lease to a lock that the
--          same holder ID still holds
local lease = tonumber(ARGV[1])

local held = {}
for i, lock in ipairs(KEYS) do
  -- pcall: a key of another type means that one hold is lost. It must not fail the other renewals.
  local exists = redis.pcall('HEXISTS', lock, ARGV[i + 1])
  if type(exists) == 'table' and not string.find(exists.err, 'WRONGTYPE') then
    redis.call('HEXISTS', lock, ARGV[i + 1]) -- raises any other error, such as a missing ACL permission
  end
  held[i] = exists == 1 and redis.call('PTTL', lock) or false
end
for i, lock in ipairs(KEYS) do
  local ttl = held[i]
  -- Write even if the key lasts long enough: replicas may lack that expiry, and WAIT covers only its connection's writes.
  local renews = ttl and lease > 0
  if renews and ttl == -1 then
    redis.call('HDEL', lock, 'holdfast:none') -- first, so that HSET succeeds at maxmemory
    redis.call('HSET', lock, 'holdfast:none', 0)
    redis.call('HDEL', lock, 'holdfast:none')
  elseif renews then
    redis.call('PEXPIRE', lock, ttl > lease and string.format('%.0f', ttl) or ARGV[1])
  else
    local probe = redis.pcall('HDEL', lock, 'holdfast:none') -- see require_primary in lib_holder.lua
    if type(probe) == 'table' and (string.find(probe.err, 'READONLY') or string.find(probe.err, 'cluster is down')) then
      redis.call('HDEL', lock, 'holdfast:none')
    end
  end
  held[i] = ttl and 1 or 0
end
return held
