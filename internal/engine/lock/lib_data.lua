-- lib_data.lua: spare an application's data in a lock's key. It precedes the scripts that release a lock.
--
-- KEYS     see the script that follows
-- ARGV     see the script that follows
--
-- Returns  nothing: this file only defines a function
-- Writes   through spare_data: the expiry of the lock's key      Publishes  nothing
-- Repeat   see the script that follows

-- spare_data removes the expiry of a hash that the caller has just left, if only an application's fields remain. Without a
-- prefix, HSET order:42 writes into the lock order:42, and would expire with the lease. It reports whether it has done so.
--
-- A lock that never expires would be worse. So it leaves a hash with a field that may be a holder ID or a done. mark, and one
-- whose only field has a colon, which the next caller would take for a holder. It also leaves a TTL above lease, the
-- longest that the caller has asked for, because that isn't the caller's.
-- It keeps such a hash for at least reserved ms.
local function spare_data(lock, fields, lease, reserved)
  local has_data, has_holder, count = false, false, 0
  for _, field in ipairs(fields) do
    has_holder = has_holder or is_holder(field) or string.find(field, ':write$') or string.find(field, '^done%.')
    if field ~= 'mode' then
      count = count + 1
      has_data = has_data or count > 1 or not string.find(field, ':', 1, true)
    end
  end
  local ttl = redis.call('PTTL', lock)
  -- pcall: a user without ACL permission for PERSIST must still be able to unlock.
  if has_data and not has_holder and (ttl == -1 or ttl <= tonumber(lease) and redis.pcall('PERSIST', lock) == 1) then
    return true
  elseif ttl >= 0 and ttl < reserved then
    redis.call('PEXPIRE', lock, string.format('%.0f', reserved))
  end
  return false
end
