-- permits_set.lua: set the total number of permits, while some may be in use.
--
-- KEYS     see expired.lua
-- ARGV     n: an integer >= 0, how many there are to be, those in use included; channel:
--          told the number
--
-- Returns  1  done
--          2  done, but the notification was refused: waiters poll
-- Writes   KEYS[1], whose expiry stays, and may be negative then; KEYS[3] without what has
--          expired      Publishes  n, if anything changed
-- Repeat   see record.lua
function operations.total(n, channel)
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
  return publish(channel, tonumber(n)) and 1 or 2
end
