-- acquire.lua: acquire permits of a plain semaphore.
--
-- KEYS     see number.lua
-- ARGV     n: number of permits, an integer > 0
--
-- Returns  1  granted
--          2  busy: the number of permits was never set
--          10 + m  busy: only m permits are free
--          m < 0   busy: the number of free permits is negative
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
