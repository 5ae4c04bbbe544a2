-- permits_extend.lua: give a permit a longer lease.
--
-- KEYS     see expired.lua
-- ARGV     id: the permit
--          lease: an integer > 0, milliseconds
--          channel: notified if permits have expired
--
-- Returns  1  the permit is held for at least lease more
--          0  it is unknown or has expired
-- Writes   KEYS[3] and its expiry, and KEYS[1] if some have expired; a lease is never shortened
-- Publishes  the number of free permits, if some had expired
-- Repeat   see record.lua
function operations.extend(cmd, id, lease, channel)
  local free, set, expired = read_state()
  if not free then
    return set
  end
  local expires_at = expiry_of(id)
  collect_expired(expired, set)
  if expires_at and expires_at < now + lease then
    redis.call('ZADD', permits, format_int(now + lease), id)
  end
  sync_expiry(KEYS[1], permits, now)
  if set and expired > 0 then
    publish(cmd, channel, free)
  end
  return expires_at and 1 or 0
end
