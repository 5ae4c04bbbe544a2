-- update.lua: store the hold count and lease of a held lock. It never acquires the lock.
--
-- KEYS[1]  lock      see lib_holder.lua
-- ARGV[1]  holder    the current holder ID
-- ARGV[2]  deadline  server time in ms at which this request expires
-- ARGV[3]  lease     integer > 0, milliseconds: the minimum TTL afterwards
-- ARGV[4]  count     the number of holds
--
-- Returns  {1, now, ttl}  updated, and held for ttl ms
--          {0, now}       not held by that holder; nothing was written
--          {3, now}       the deadline has passed; nothing was written
-- Writes   KEYS[1], whose TTL is never shortened      Publishes  nothing
-- Repeat   safe: it writes the same state again, and nothing once the holder ID is gone
local lock, holder, lease, count = KEYS[1], ARGV[1], tonumber(ARGV[3]), ARGV[4]

local now = clock()
local ttl = math.min(tonumber(ARGV[2]) - now, lease)
if ttl <= 0 then
  return { 3, now } -- deadline passed
end
if redis.call('HEXISTS', lock, holder) == 0 then
  require_primary(lock)
  return { 0, now } -- not held
end
local key_ttl = redis.call('PTTL', lock)
if key_ttl >= 0 then -- PEXPIRE first, so that HSET succeeds at maxmemory; see replace_holder in lib_holder.lua
  key_ttl = math.max(key_ttl, ttl)
  redis.call('PEXPIRE', lock, string.format('%.0f', key_ttl))
end
redis.call('HSET', lock, holder, count)
return { 1, now, key_ttl < 0 and lease or key_ttl } -- updated
