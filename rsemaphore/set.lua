-- set.lua: set the number of permits of a semaphore that has none yet.
--
-- KEYS     see number.lua; '0' counts as set
-- ARGV     n: an integer >= 0
--          channel: receives n
--          ttl: of the semaphore in milliseconds; '0' for none
--
-- Returns  1  set
--          2  set, but Redis rejected PUBLISH, so waiters must poll
--          0  it was already set; nothing was written
-- Writes   KEYS[1]      Publishes  the number
-- Repeat   see record.lua
local function set_free(cmd, n, channel, ttl)
  local free, set = read_free()
  if not free then
    return set
  end
  if set then
    return 0
  end
  if ttl == '0' then
    redis.call('SET', KEYS[1], n)
  else
    redis.call('SET', KEYS[1], n, 'PX', ttl)
  end
  return publish(cmd, channel, tonumber(n)) and 1 or 2
end
