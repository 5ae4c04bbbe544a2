-- peek.lua: read the result of an operation, or else who is running it.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  result   string; absent = the operation hasn't finished
-- ARGV[1]  strings  1 if a string with a TTL is another library's lock, else 0
--
-- Returns  the result, a string
--          {holder}  there is none, and the lock is held; the holder of a string is ''
--          {}        there is none, and the lock is free
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local lock, result, strings = KEYS[1], KEYS[2], ARGV[1] == '1'

local is_string_lock = strings and redis.call('TYPE', lock).ok == 'string' and redis.call('PTTL', lock) >= 0
return redis.call('GET', result) or is_string_lock and { '' } or redis.call('HKEYS', lock)
