-- drain.lua: acquire all free permits.
--
-- KEYS     see number.lua
-- ARGV     none
--
-- Returns  '1:n'  granted: n > 0 permits were free
--          n      the number of free permits was n <= 0
-- Writes   KEYS[1], to 0 if it exists, keeping its expiry      Publishes  nothing
-- Repeat   see record.lua
function operations.drain(_)
  local free, set = read_free()
  if not free then
    return set
  end
  if free ~= 0 then
    redis.call('INCRBY', KEYS[1], string.format('%.0f', -free))
  end
  return free > 0 and '1:' .. format_int(free) or free
end
