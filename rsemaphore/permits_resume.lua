-- permits_resume.lua: give a permit a new ID, so that whoever knows the old one loses it.
--
-- KEYS     see expired.lua
-- ARGV     from: the current ID
--          to: the new ID, which is unique
--          lease: an integer > 0, milliseconds
--
-- Returns  1  transferred
--          0  from is unknown or has expired; nothing was written
-- Writes   KEYS[3] and its expiry; a lease is never shortened, except that an unlimited one becomes lease
-- Publishes  nothing
-- Repeat   see record.lua
function operations.resume(_, from, to, lease)
  local expires_at = expiry_of(from)
  if not expires_at then
    return 0
  end
  if expires_at >= never or expires_at < now + lease then
    expires_at = now + lease
  end
  redis.call('ZADD', permits, format_int(expires_at), to) -- before ZREM: Redis deletes an empty set and its expiry
  redis.call('ZREM', permits, from)
  sync_expiry(KEYS[1], permits, now)
  return 1
end
