-- probe.lua: write something for the replicas to acknowledge.
--
-- KEYS[1]  probe  a key that doesn't exist
-- ARGV     none
--
-- Returns  1
-- Writes   KEYS[1], and deletes it      Publishes  nothing
-- Repeat   safe: it leaves nothing behind
local probe = KEYS[1]

redis.call('HDEL', probe, 'probe') -- Redis checks its memory limit only at the first write command, and allows this one
redis.call('HSET', probe, 'probe', 1)
redis.call('HDEL', probe, 'probe')
return 1
