-- acquire.lua: take permits of a semaphore.
--
-- KEYS     see number.lua
-- ARGV     n: an integer > 0, how many
--
-- Returns  1  granted
--          2  refused: it was never set, so that none are free
--          10 + m  refused: only m are free; or m < 0, which are free
-- Writes   KEYS[1] if granted      Publishes  nothing
-- Repeat   see record.lua
function operations.acquire(n)
  local free, set = read_free()
  if not free then
    return set
  end
  if not set then
    return 2
  end
  if free < tonumber(n) then
    return free < 0 and free or 10 + free
  end
  redis.call('DECRBY', KEYS[1], n)
  return 1
end
