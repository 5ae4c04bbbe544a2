-- update.lua: say how a lock is held now. It never takes one.
--
-- KEYS[1]  lock    see lib_holder.lua
-- ARGV[1]  holder  who has it
-- ARGV[2]  ends    when this request ends, by the server's clock in ms
-- ARGV[3]  lease   integer > 0, milliseconds: it lasts for so long at least
-- ARGV[4]  count   the number of holds
--
-- Returns  {1, now, left}  so it is, for so many ms
--          {0, now}        the holder doesn't have it; nothing was written
--          {3, now}        the request had ended; nothing was written
-- Writes   KEYS[1], whose life is never shortened      Publishes  nothing
-- Repeat   safe: it writes the same again, and nothing once the holder is gone
local lock, holder, lease, count = KEYS[1], ARGV[1], tonumber(ARGV[3]), ARGV[4]

local now = clock()
local left = math.min(tonumber(ARGV[2]) - now, lease)
if left <= 0 then
  return { 3, now }
end
if redis.call('HEXISTS', lock, holder) == 0 then
  return { 0, now }
end
local ttl = redis.call('PTTL', lock)
if ttl >= 0 then -- first: behind a command that needs no memory, HSET may have some though it is full
  ttl = math.max(ttl, left)
  redis.call('PEXPIRE', lock, ttl)
end
redis.call('HSET', lock, holder, count)
return { 1, now, ttl < 0 and lease or ttl }
