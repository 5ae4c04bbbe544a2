-- load.lua: read the stored result of an operation.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  result   string; absent = the operation hasn't finished
-- ARGV[1]  holder   the caller's holder ID, or '' if it doesn't hold the lock
--
-- Returns  the result, a string
--          0  there is none
--          1  there is none, and the caller holds the lock. A server that has the holder also has
--             every result that was stored before, even if it is a demoted primary
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local lock, result, holder = KEYS[1], KEYS[2], ARGV[1]

return redis.call('GET', result) or holder ~= '' and redis.call('HEXISTS', lock, holder) or 0
