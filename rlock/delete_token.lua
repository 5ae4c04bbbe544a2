-- delete_token.lua: remove the token of a name that is used no more.
--
-- KEYS[1]  lock   see lib_holder.lua
-- KEYS[2]  token  integer without expiry: the last token that was given; absent: none was
-- ARGV[1]  ends   when this request ends, by the server's clock in ms
--
-- Returns  {1, now}        removed
--          {0, now}        there was none
--          {2, now, left}  refused: somebody holds the lock, for so many ms; -1: without expiry
--          {3, now}        the request had ended; nothing was written
--          {6, now}        KEYS[2] holds no token; nothing was written
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe until the request's end: whoever uses the name again so soon after it was
--          given up may lose the new token
local lock, token = KEYS[1], KEYS[2]

local now = clock()
if tonumber(ARGV[1]) <= now then
  return { 3, now }
end
local ttl = redis.call('PTTL', lock)
if ttl ~= -2 then
  return { 2, now, ttl }
end
if not last_token(token) then
  return { 6, now }
end
return { redis.call('DEL', token), now }
