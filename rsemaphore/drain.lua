-- drain.lua: take all free permits.
--
-- KEYS     see number.lua
-- ARGV     none
--
-- Returns  how many there were: taken if positive; what was missing is forgiven if
--          negative
-- Writes   KEYS[1], to 0 if it exists; its expiry stays      Publishes  nothing
-- Repeat   see record.lua
function operations.drain()
  local free, set = read_free()
  if not free then
    return set
  end
  if free ~= 0 then
    redis.call('INCRBY', KEYS[1], string.format('%.0f', -free))
  end
  return free
end
