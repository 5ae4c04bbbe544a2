-- available.lua: count the permits that could be granted now.
--
-- KEYS     see window.lua
-- ARGV     none
--
-- Returns  their number, 0 or more
--          -1  no rate is set
--          -2  retry: see reply 4 of acquire.lua
-- Writes   the corrections of read_window; prunes before it returns -2      Publishes  nothing
-- Repeat   safe: it grants nothing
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
