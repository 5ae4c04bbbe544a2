-- raise_token.lua: make all future tokens of a lock larger than a given number.
--
-- KEYS[1]  lock      see lib_holder.lua
-- KEYS[2]  token     see acquire_fenced.lua
-- ARGV[1]  deadline  server time in ms at which this request expires
-- ARGV[2]  minimum   integer >= 0: the lower bound for the last token
-- ARGV[3]  keep      milliseconds for which KEYS[2] outlives the lock; see token_ttl. 0: it has no expiry.
--                    An existing key without expiry gets none
--
-- Returns  {1, now}  the last token is at least minimum
--          {3, now}  the deadline has passed; nothing was written
--          {6, now}  KEYS[2] holds something other than a token; nothing was written
-- Writes   KEYS[2], which never decreases      Publishes  nothing
-- Repeat   safe: it is idempotent
local token, minimum, keep = KEYS[2], ARGV[2], tonumber(ARGV[3])

local now = clock()
if tonumber(ARGV[1]) <= now then
  return { 3, now } -- deadline passed
end
local last = last_token(token)
if not last then
  return { 6, now } -- no usable token
end
if last >= tonumber(minimum) then
  return { 1, now } -- at least the minimum
end
if keep > 0 and redis.call('PTTL', token) ~= -1 then
  redis.call('SET', token, minimum, 'PX', token_ttl(tonumber(minimum), redis.call('PTTL', KEYS[1]), keep))
else
  redis.call('SET', token, minimum)
end
return { 1, now } -- at least the minimum
