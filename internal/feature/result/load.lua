-- load.lua: read the stored result of an operation.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  result   string; absent = the operation hasn't finished
-- ARGV[1]  holder   the caller's holder ID, or '' if it doesn't hold the lock
-- ARGV[2]  waits    1 if WAIT follows, else 0
--
-- Returns  the result, a string
--          0  there is none
--          1  there is none, and the caller holds the lock. A server that has the holder also has
--             every result that was stored before, even if it is a demoted primary
-- Writes   with waits, the expiry of KEYS[2], unchanged      Publishes  nothing
-- Repeat   safe: it changes nothing
local lock, result, holder = KEYS[1], KEYS[2], ARGV[1]

local value = redis.call('GET', result)
local ttl = value and ARGV[2] == '1' and redis.call('PTTL', result) or 0
if ttl > 0 then
  redis.call('PEXPIRE', result, string.format('%.0f', ttl)) -- a write, so that WAIT covers the one that stored the result
end
return value or holder ~= '' and redis.call('HEXISTS', lock, holder) or 0
