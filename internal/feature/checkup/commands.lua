-- commands.lua: run the commands of a lock on a missing key. HSET is left to write.lua, so that no key is
-- created for a user who may not expire or delete it.
--
-- KEYS[1]  probe  a key that doesn't exist
-- ARGV[1]  unused: the transport checks the keys only of a script that has an argument
--
-- Returns  1
-- Writes   nothing, but a read-only replica rejects it      Publishes  nothing
-- Repeat   safe: it changes nothing
local probe = KEYS[1]

redis.call('TIME')
redis.call('HLEN', probe)
redis.call('HKEYS', probe)
redis.call('HEXISTS', probe, 'ping')
redis.call('PTTL', probe)
redis.call('PEXPIRE', probe, '1000')
redis.call('HDEL', probe, 'ping')
return 1
