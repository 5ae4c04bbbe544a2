-- expire.lua: set the TTL of a semaphore.
--
-- KEYS     see number.lua
-- KEYS[3]  permits  sorted set of an expirable semaphore; a plain one has one key fewer
-- ARGV     ttl: an integer > 0, milliseconds
--
-- Returns  1  done
--          0  KEYS[1] doesn't exist; nothing was written
-- Writes   the expiry of KEYS[1] and KEYS[3]      Publishes  nothing
-- Repeat   see record.lua
function operations.expire(_, ttl)
  local free, set = read_free()
  if not free then
    return set
  end
  if not set then
    return 0
  end
  redis.call('PEXPIRE', KEYS[1], ttl)
  if #KEYS > 3 then
    redis.call('PEXPIRE', KEYS[3], ttl)
  end
  return 1
end
