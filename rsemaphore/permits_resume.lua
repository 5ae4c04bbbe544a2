-- permits_resume.lua: pass a permit from one id to another, so that who knew it by the
-- old one can't have it too.
--
-- KEYS     see expired.lua
-- ARGV     from: id by which it is known; to: id by which it is to be known, once; lease:
--          an integer > 0, milliseconds
--
-- Returns  1  passed on
--          0  from is unknown or has expired; nothing was written
-- Writes   KEYS[3]; a lease is never shortened, but one without end is ended
-- Publishes  nothing
-- Repeat   see record.lua
function operations.resume(from, to, lease)
  local expires_at = expiry_of(from)
  if not expires_at then
    return 0
  end
  if expires_at >= never or expires_at < now + lease then
    expires_at = now + lease
  end
  redis.call('ZADD', permits, format_int(expires_at), to) -- before ZREM: an empty set would go, and its expiry with it
  redis.call('ZREM', permits, from)
  return 1
end
