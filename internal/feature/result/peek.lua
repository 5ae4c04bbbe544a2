-- peek.lua: read the result of an operation, and who holds its lock.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  result   string; absent = the operation hasn't finished
-- ARGV[1]  strings  1 if a string with a TTL is another library's lock, else 0
--
-- Returns  {result, holders}. result is a string, or 0 if there is none. holders is empty if the lock is free; the holder
--          of a string is ''
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local lock, result, strings = KEYS[1], KEYS[2], ARGV[1] == '1'

local is_string_lock = strings and redis.call('TYPE', lock).ok == 'string' and redis.call('PTTL', lock) >= 0
return { redis.call('GET', result) or 0, is_string_lock and { '' } or redis.call('HKEYS', lock) }
