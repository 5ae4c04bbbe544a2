-- available.lua: count the permits that could be granted now.
--
-- KEYS     see window.lua
-- ARGV     none
--
-- Returns  their number, 0 or more
--          -1  no rate is set
--          -2  not known yet: ask again, see acquire.lua
-- Writes   what look() puts right      Publishes  nothing
-- Repeat   safe: it takes nothing
if bad_key then
  return redis.error_reply(bad_key == 'type' and 'WRONGTYPE no hash' or 'WRONGTYPE holdfast: a hash that is not a rate limiter')
end
if not rate then
  return -1
end
local w = read_window()
if w.atLeast then
  prune(w, 0)
  sync_expiry()
  return -2
end
return math.max(w.free, 0)
