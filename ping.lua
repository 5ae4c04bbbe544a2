-- ping.lua: run the commands that every lock needs, on a temporary key.
--
-- KEYS[1]  probe    a unique key
-- ARGV[1]  channel  a channel without subscribers
--
-- Returns  {1, now}  all commands succeeded
--          {0, now}  only PUBLISH was rejected
-- Writes   KEYS[1], and deletes it      Publishes  '' on the channel
-- Repeat   safe: it leaves nothing behind
local clock = redis.call('TIME')
redis.call('HSET', KEYS[1], 'ping', 1)
redis.call('PEXPIRE', KEYS[1], 1000)
redis.call('DEL', KEYS[1])
local published = redis.pcall('PUBLISH', ARGV[1], '')
return { type(published) == 'number' and 1 or 0, clock[1] * 1000 }
