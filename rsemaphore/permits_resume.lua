-- permits_resume.lua: give a permit a new ID, so that whoever knows the old one loses it; or undo that.
--
-- KEYS     see expired.lua
-- ARGV     from: the current ID
--          to: the new ID, which is unique
--          resume: lease, an integer > 0, milliseconds
--          restore: the expiry that resume has returned, or '' if that is unknown; and the channel of waiters
--
-- Returns  '1:expiry'  transferred; expiry is the one that from had
--          0           from is unknown, or for resume has expired; nothing was written
-- Writes   KEYS[3] and its expiry. resume never shortens a lease, except that an unlimited one becomes lease.
--          No holder relies on more than the expiry that resume has returned: the old ID couldn't be renewed since,
--          and no caller got the new ID
-- Publishes  0 if restore shortens the lease, because waiters sleep until it ends
-- Repeat   see record.lua
local function transfer(from, to, stored, expires_at)
  redis.call('ZADD', permits, format_int(expires_at), to) -- before ZREM: Redis deletes an empty set and its expiry
  redis.call('ZREM', permits, from)
  sync_expiry(KEYS[1], permits, now)
  return '1:' .. format_int(stored)
end

function operations.resume(_, from, to, lease)
  local stored = expiry_of(from)
  if not stored then
    return 0
  end
  return transfer(from, to, stored, stored < never and math.max(stored, now + lease) or now + lease)
end

function operations.restore(cmd, from, to, expiry, channel)
  local stored = tonumber(redis.call('ZSCORE', permits, from) or '') -- even if it has expired: it may have been unlimited
  if not stored then
    return 0
  end
  expiry = tonumber(expiry) or stored
  if expiry < stored then
    publish(cmd, channel, 0)
  end
  return transfer(from, to, stored, expiry)
end
