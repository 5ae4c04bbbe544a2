-- set.lua: write a value, unless a newer holder has written it.
--
-- KEYS[1]  value      string
-- KEYS[2]  fence      the largest token that has written or claimed KEYS[1]: an integer,
--                     optionally followed by a space and its holder
-- ARGV[1]  token      integer from 1 to 2^52 - 1
-- ARGV[2]  fence_ttl  TTL of the fence, milliseconds; 0: no expiry
-- ARGV[3]  holder     holder of the token; empty: holders are not compared
-- ARGV[4]  new        the value; absent: KEYS[1] is not changed
-- ARGV[5]  ttl        TTL of the value, milliseconds; 0: no expiry
--
-- Returns  0   written: ARGV[1] is now the largest token seen
--          -1  KEYS[1] is not a string; nothing was written
--          -2  KEYS[2] is not a token; nothing was written
--          n   stale: the stored token n is larger than ARGV[1], or is equal and belongs
--              to another holder
-- Writes   KEYS[1], and KEYS[2], which never decreases
-- Repeat   safe unless the same holder has written another value since: a delayed duplicate
--          finds an equal token, or a larger one after a newer holder has written
local value, fence, token, fence_ttl, holder = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3]
local new, ttl = ARGV[4], ARGV[5]

local seen, seen_holder = redis.pcall('GET', fence), '' -- pcall: the key may have another type
if type(seen) == 'table' and not string.find(seen.err, 'WRONGTYPE') then
  redis.call('GET', fence) -- raises any other error, such as a missing ACL permission
end
if seen == false then
  seen = '0'
elseif type(seen) ~= 'string' then
  return -2
else
  local digits, rest = string.match(seen, '^(%d+)(.*)$')
  if not digits or #digits > 16 or (rest ~= '' and string.sub(rest, 1, 1) ~= ' ') then
    return -2
  end
  seen, seen_holder = digits, string.sub(rest, 2)
end
local equal = tonumber(seen) == tonumber(token)
if tonumber(seen) > tonumber(token) or (equal and holder ~= '' and seen_holder ~= '' and seen_holder ~= holder) then
  return tonumber(seen)
end
local kind = redis.call('TYPE', value)
if type(kind) == 'table' then
  kind = kind.ok
end
if kind ~= 'string' and kind ~= 'none' then
  return -1
end

local stored = token
if holder ~= '' then
  stored = token .. ' ' .. holder
elseif equal and seen_holder ~= '' then
  stored = token .. ' ' .. seen_holder
end
if fence_ttl == '0' then
  redis.call('SET', fence, stored)
else
  redis.call('SET', fence, stored, 'PX', fence_ttl)
end
if new and ttl == '0' then
  redis.call('SET', value, new)
elseif new then
  redis.call('SET', value, new, 'PX', ttl)
end
return 0
