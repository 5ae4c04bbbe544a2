-- expire.lua: set the TTL of a limiter.
--
-- KEYS     see window.lua
-- ARGV     ttl: integer > 0, milliseconds
--
-- Returns  1  done
--          0  no rate is set; nothing was written
-- Writes   the expiry of KEYS[1], value, permits      Publishes  nothing
-- Repeat   see record.lua
function operations.expire(_, ttl)
  if bad_key or not rate then
    return bad_key or 0
  end
  redis.call('PEXPIRE', limiter, ttl)
  sync_expiry()
  return 1
end
