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
-- whose only fields have a colon, which the next caller would take for a holder. It also leaves a TTL above lease, the
-- longest that the caller has asked for, because that isn't the caller's.
local function spare_data(lock, fields, lease)
  local has_data = false
  for _, field in ipairs(fields) do
    if string.find(field, ':%-?%d+$') or string.find(field, ':write$') or string.find(field, '^done%.') then
      return false
    end
    has_data = has_data or field ~= 'mode' and not string.find(field, ':', 1, true)
  end
  -- pcall: a user without ACL permission for PERSIST must still be able to unlock.
  return has_data and redis.call('PTTL', lock) <= tonumber(lease) and redis.pcall('PERSIST', lock) == 1
end
