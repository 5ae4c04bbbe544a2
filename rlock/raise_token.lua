-- raise_token.lua: let a lock's tokens grow from a given number on.
--
-- KEYS[1]  lock   see lib_holder.lua; not looked at
-- KEYS[2]  token  integer without expiry: the last token that was given; absent: none was
-- ARGV[1]  ends   when this request ends, by the server's clock in ms
-- ARGV[2]  least  integer >= 0: what the last token shall be at least
--
-- Returns  {1, now}  the last token is at least ARGV[2]
--          {3, now}  the request had ended; nothing was written
--          {6, now}  KEYS[2] holds no token; nothing was written
-- Writes   KEYS[2], which never falls      Publishes  nothing
-- Repeat   safe: running it twice leaves what running it once leaves
local token, least = KEYS[2], ARGV[2]

local now = clock()
if tonumber(ARGV[1]) <= now then
  return { 3, now }
end
local last = last_token(token)
if not last then
  return { 6, now }
end
if last < tonumber(least) then
  redis.call('SET', token, least)
end
return { 1, now }
