-- permits_set.lua: set the total number of permits, while some may be in use.
--
-- KEYS     see expired.lua
-- ARGV     n: the total, including permits in use, an integer >= 0
--          channel: receives n
--
-- Returns  1  done
--          2  done, but Redis rejected PUBLISH, so waiters must poll
-- Writes   KEYS[1], which keeps its expiry and may become negative; removes expired permits
--          from KEYS[3]      Publishes  n, if anything changed
-- Repeat   see record.lua
function operations.total(cmd, n, channel)
  local free, set, expired = read_state()
  if not free then
    return set
  end
  local used = redis.call('ZCARD', permits) - expired
  collect_expired(expired, set)
  local delta = n - used - free
  if set and delta == 0 and expired == 0 then
    return 1
  end
  redis.call('INCRBY', KEYS[1], format_int(delta))
  sync_expiry(KEYS[1], permits, now)
  return publish(cmd, channel, tonumber(n)) and 1 or 2
end
