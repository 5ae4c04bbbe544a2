-- lib_token.lua: shared functions for fencing tokens, in the scripts of fenced locks.
--
-- KEYS     see the script that follows
-- ARGV     see the script that follows
--
-- Returns  nothing: this file only defines functions
-- Repeat   safe: it only reads

-- last_token returns the last fencing token: 0 if the key is absent, nil if it holds something else.
local function last_token(key)
  local last = redis.pcall('GET', key) -- pcall: the key may have another type
  if last == false then
    return 0
  end
  if type(last) == 'table' and not string.find(last.err, 'WRONGTYPE', 1, true) then
    redis.call('GET', key) -- raise any other error, such as a missing ACL permission
  end
  if type(last) == 'string' and (last == '0' or string.find(last, '^[1-9]%d*$')) then
    return tonumber(last)
  end
end

-- token_ttl returns the TTL in ms of the key of a token. The key lasts for keep ms after both the lock has expired and
-- the clock has passed the token, so that the next token from the clock is larger. lock_ttl is negative if it is free.
local function token_ttl(token, lock_ttl, keep)
  local time = redis.call('TIME')
  local ahead = math.ceil((token - time[1] * 1000000 - time[2]) / 1000)
  return string.format('%.0f', math.max(lock_ttl, ahead, 0) + keep)
end
