-- delete_token.lua: delete the token of a name that is no longer used.
--
-- KEYS[1]  lock      see lib_holder.lua
-- KEYS[2]  token     see acquire_fenced.lua
-- ARGV[1]  deadline  server time in ms at which this request expires
--
-- Returns  {1, now}       deleted
--          {0, now}       there was no token
--          {2, now, ttl}  busy: the lock is held for ttl ms; -1: no expiry
--          {3, now}       the deadline has passed; nothing was written
--          {6, now}       KEYS[2] holds something other than a token; nothing was written
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe, unless the name is used again before the deadline: a duplicate could then delete the
--          new token
local lock, token = KEYS[1], KEYS[2]

local now = clock()
if tonumber(ARGV[1]) <= now then
  return { 3, now } -- deadline passed
end
local ttl = redis.call('PTTL', lock)
if ttl ~= -2 then
  return { 2, now, ttl } -- busy
end
if not last_token(token) then
  return { 6, now } -- no usable token
end
return { redis.call('DEL', token), now } -- deleted, or else there was no token
