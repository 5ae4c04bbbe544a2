-- write.lua: create and remove a key, as a lock does. HSET comes first, because Redis checks its memory limit
-- only at the first write command of a script.
--
-- KEYS[1]  probe  a key that doesn't exist
-- ARGV     none
--
-- Returns  1
-- Writes   KEYS[1], and deletes it      Publishes  nothing
-- Repeat   safe: it leaves nothing behind, and always writes something for replicas to acknowledge
local probe = KEYS[1]

redis.call('HSET', probe, 'ping', 1)
redis.call('PEXPIRE', probe, '1000')
redis.call('HDEL', probe, 'ping')
return 1
